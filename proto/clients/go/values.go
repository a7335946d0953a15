package twinledger

import (
	"encoding/json"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	pb "twinledger.example/twinledger/twinledgerv1"
)

const valueDepthMax = 16

// Values holds values by the names of their paths, such as "motor/speed" or "Motor current".
type Values = map[string]any

// ToValue converts nil, a bool, an integer, a float, a string, a []byte, a time.Time, a json.Number,
// or a slice, a map with string keys or a pointer of these. Integers and floats stay apart: 13 is an
// int on the ledger, and 13.0 a double. A time is cut to the microsecond, and loses its zone.
// A float32 is its shortest decimal, so 4.1 stays 4.1.
// A nil pointer is null, but a nil slice or map is an empty one.
func ToValue(value any) (*pb.Value, error) { return toValue(value, 0) }

func toValue(value any, depth int) (*pb.Value, error) {
	v := reflect.ValueOf(value)
	if value == nil || v.Kind() == reflect.Pointer && v.IsNil() {
		return &pb.Value{Kind: &pb.Value_NullValue{NullValue: true}}, nil
	}
	switch value := value.(type) {
	case *pb.Value:
		return value, nil
	case time.Time:
		us, err := microseconds(value)
		return &pb.Value{Kind: &pb.Value_TimestampValue{TimestampValue: us}}, err
	case json.Number:
		if integer, err := value.Int64(); err == nil {
			return toValue(integer, depth)
		}
		if double, err := value.Float64(); err == nil && strings.ContainsAny(string(value), ".eE") {
			return toValue(double, depth)
		}
		return nil, errorf(ErrBadValue, "%.40q is no number of 64 bits", value)
	case time.Duration:
		return nil, errorf(ErrBadValue, "a time.Duration has no unit on the ledger; write d.Seconds(), for example")
	case json.RawMessage:
		return nil, errorf(ErrBadValue, "decode a json.RawMessage first, or convert it to a string")
	}
	switch {
	case v.Kind() == reflect.Bool:
		return &pb.Value{Kind: &pb.Value_BoolValue{BoolValue: v.Bool()}}, nil
	case v.CanInt():
		return &pb.Value{Kind: &pb.Value_IntValue{IntValue: v.Int()}}, nil
	case v.CanUint() && v.Uint() > math.MaxInt64:
		return nil, errorf(ErrBadValue, "%d does not fit an int64", v.Uint())
	case v.CanUint():
		return toValue(int64(v.Uint()), depth)
	case v.CanFloat() && (math.IsNaN(v.Float()) || math.IsInf(v.Float(), 0)):
		return nil, errorf(ErrNotFinite, "%v", v.Float())
	case v.Kind() == reflect.Float32:
		return toValue(Must(strconv.ParseFloat(strconv.FormatFloat(v.Float(), 'g', -1, 32), 64)), depth)
	case v.CanFloat():
		return &pb.Value{Kind: &pb.Value_DoubleValue{DoubleValue: v.Float()}}, nil
	case v.Kind() == reflect.String && !utf8.ValidString(v.String()):
		return nil, errorf(ErrBadValue, "%+.40q is not UTF-8; write it as a []byte", v.String())
	case v.Kind() == reflect.String:
		return &pb.Value{Kind: &pb.Value_StringValue{StringValue: v.String()}}, nil
	}
	return toComposite(v, depth)
}

func toComposite(v reflect.Value, depth int) (*pb.Value, error) {
	isList := v.Kind() == reflect.Slice || v.Kind() == reflect.Array
	switch {
	case isList && v.Type().Elem() == reflect.TypeFor[byte]():
		raw := make([]byte, v.Len())
		reflect.Copy(reflect.ValueOf(raw), v)
		return &pb.Value{Kind: &pb.Value_BytesValue{BytesValue: raw}}, nil
	case depth >= valueDepthMax: // which also ends a cycle
		return nil, errorf(ErrValueTooDeep, "at most %d slices, maps and pointers nest", valueDepthMax)
	case v.Kind() == reflect.Pointer:
		return toValue(v.Elem().Interface(), depth+1)
	case isList:
		items := make([]*pb.Value, v.Len())
		for i := range items {
			var err error
			if items[i], err = toValue(v.Index(i).Interface(), depth+1); err != nil {
				return nil, err
			}
		}
		return &pb.Value{Kind: &pb.Value_ListValue{ListValue: &pb.ListValue{Items: items}}}, nil
	case v.Kind() == reflect.Map && v.Type().Key().Kind() == reflect.String:
		var entries []*pb.MapEntry
		for key, item := range v.Seq2() {
			if !utf8.ValidString(key.String()) {
				return nil, errorf(ErrBadValue, "the key %+.40q is not UTF-8", key.String())
			}
			converted, err := toValue(item.Interface(), depth+1)
			if err != nil {
				return nil, err
			}
			entries = append(entries, &pb.MapEntry{Key: key.String(), Value: converted})
		}
		slices.SortFunc(entries, func(a, b *pb.MapEntry) int { return strings.Compare(a.Key, b.Key) })
		return &pb.Value{Kind: &pb.Value_MapValue{MapValue: &pb.MapValue{Entries: entries}}}, nil
	}
	return nil, errorf(ErrBadValue, "%s is no kind of value; for a struct, write a map[string]any", v.Type())
}

// FromValue returns nil, a bool, an int64, a float64, a string, a []byte, a time.Time in UTC, an
// []any or a map[string]any. An absent value is nil, and a kind that this client does not know is an error.
func FromValue(value *pb.Value) (_ any, err error) {
	if value == nil {
		return nil, nil
	}
	switch kind := value.Kind.(type) {
	case *pb.Value_NullValue:
		return nil, nil
	case *pb.Value_BoolValue:
		return kind.BoolValue, nil
	case *pb.Value_IntValue:
		return kind.IntValue, nil
	case *pb.Value_DoubleValue:
		return kind.DoubleValue, nil
	case *pb.Value_StringValue:
		return kind.StringValue, nil
	case *pb.Value_BytesValue:
		return kind.BytesValue, nil
	case *pb.Value_TimestampValue:
		return timeOf(kind.TimestampValue), nil
	case *pb.Value_ListValue:
		items := make([]any, len(kind.ListValue.GetItems()))
		for i, item := range kind.ListValue.GetItems() {
			if items[i], err = FromValue(item); err != nil {
				return nil, err
			}
		}
		return items, nil
	case *pb.Value_MapValue:
		items := map[string]any{}
		for _, entry := range kind.MapValue.GetEntries() {
			if items[entry.GetKey()], err = FromValue(entry.GetValue()); err != nil {
				return nil, err
			}
		}
		return items, nil
	}
	return nil, errorf(ErrBadValue, "a value is of no kind that this client knows")
}

func microseconds(t time.Time) (int64, error) {
	if t.Sub(time.UnixMicro(t.UnixMicro())).Abs() >= time.Microsecond {
		return 0, errorf(ErrBadValue, "the year %d is out of range", t.Year())
	}
	return t.UnixMicro(), nil
}

func timeOf(us int64) time.Time { return time.UnixMicro(us).UTC() }
