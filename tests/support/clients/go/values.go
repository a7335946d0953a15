package main

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"time"

	tl "twinledger.example/twinledger"
)

// A value is a native value, read from the JSON of ../values.py.
type value struct{ native any }

func (v *value) UnmarshalJSON(raw []byte) error {
	var tagged any
	err := json.Unmarshal(raw, &tagged)
	v.native = fromJSON(tagged)
	return err
}

func (v value) values() tl.Values {
	values, _ := v.native.(tl.Values)
	return values
}

func (v value) time() time.Time {
	t, _ := v.native.(time.Time)
	return t
}

var natives = object{
	"a time with a zone":           time.Date(2025, 1, 1, 2, 0, 0, 5e6, time.FixedZone("", 2*3600)),
	"a plain integer":              13,
	"a plain fraction":             12.5,
	"an integer that is too large": uint64(1 << 63),
	"invalid text":                 "a\xff",
	"an invalid key":               map[string]int{"a\xff": 1},
	"an invalid time":              time.Date(300_000, 1, 1, 0, 0, 0, 0, time.UTC),
	"a function":                   fmt.Println,
	"a cycle":                      cycle(),
}

func cycle() []any {
	list := []any{nil}
	list[0] = list
	return list
}

func fromJSON(tagged any) any {
	if list, ok := tagged.([]any); ok {
		return mapped(list, fromJSON)
	}
	entries, _ := tagged.(object)
	for tag, content := range entries {
		switch text, _ := content.(string); tag {
		case "$int":
			return tl.Must(strconv.ParseInt(text, 10, 64))
		case "$double":
			return math.Float64frombits(tl.Must(strconv.ParseUint(text, 16, 64)))
		case "$bytes":
			return tl.Must(hex.DecodeString(text))
		case "$time":
			return time.UnixMicro(tl.Must(strconv.ParseInt(text, 10, 64)))
		case "$native":
			return natives[text]
		}
		items := object{}
		for _, pair := range content.([]any) {
			items[pair.([]any)[0].(string)] = fromJSON(pair.([]any)[1])
		}
		return items
	}
	return tagged
}

func toJSON(native any) any {
	switch native := native.(type) {
	case nil, bool, string:
		return native
	case int64:
		return object{"$int": fmt.Sprint(native)}
	case float64:
		return object{"$double": fmt.Sprintf("%016x", math.Float64bits(native))}
	case []byte:
		return object{"$bytes": hex.EncodeToString(native)}
	case time.Time:
		return object{"$time": fmt.Sprint(native.UnixMicro())}
	case []any:
		return mapped(native, toJSON)
	}
	pairs := [][]any{}
	for key, item := range native.(object) {
		pairs = append(pairs, []any{key, toJSON(item)})
	}
	return object{"$map": pairs}
}
