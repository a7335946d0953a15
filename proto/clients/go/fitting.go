package twinledger

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"

	pb "twinledger.example/twinledger/twinledgerv1"
)

// A valueType is a schema, with those of its model that it may refer to. Nothing fits the zero one.
type valueType struct {
	schema  *pb.Schema
	schemas []*pb.ComplexSchema
}

func (t valueType) complex() *pb.ComplexSchema {
	if kind, ok := t.schema.GetKind().(*pb.Schema_Complex); ok && uint(kind.Complex) < uint(len(t.schemas)) {
		return t.schemas[kind.Complex]
	}
	return nil
}

func (t valueType) member(key string) valueType {
	for _, field := range t.complex().GetObject().GetFields() {
		if field.Name == key {
			return valueType{field.Quantity.GetSchema(), t.schemas}
		}
	}
	return valueType{t.complex().GetMap().GetSchema(), t.schemas}
}

// fit returns a result of FromValue in the form that the type asks for. It returns nil unless that
// plainly fits, and leaves the verdict on the rest to a node.
func (t valueType) fit(value any) any {
	inner := t.complex()
	if inner == nil {
		return fitStandard(t.schema.GetStandard(), value)
	}
	switch value := value.(type) {
	case []any:
		items := make([]any, len(value))
		for i, item := range value {
			items[i] = valueType{inner.GetArray(), t.schemas}.fit(item)
		}
		return onlyIf(inner.GetArray() != nil && !slices.Contains(items, nil), items)
	case Values:
		items := Values{}
		for key, item := range value {
			if items[key] = t.member(key).fit(item); items[key] == nil {
				return nil
			}
		}
		return onlyIf(inner.GetObject() != nil || inner.GetMap() != nil, items)
	}
	var named any // a text that is one value of an enum and the name of another is the value
	for _, entry := range inner.GetEnum().GetValues() {
		if own, _ := FromValue(entry.Value); own == fitStandard("string", value) || own == fitStandard("long", value) {
			return own
		} else if entry.Name == value {
			named = own
		}
	}
	return named
}

const clock = `([01]\d|2[0-3]):[0-5]\d:([0-5]\d|60)(\.\d{1,18})?`
const offset = `([Zz]|[+-]([01]\d|2[0-3]):[0-5]\d)`

var grammars = map[string]*regexp.Regexp{
	"string":   regexp.MustCompile(``),
	"date":     regexp.MustCompile(`^.{10}$`),
	"dateTime": regexp.MustCompile(`^.{10}[Tt]` + clock + offset + `$`),
	"time":     regexp.MustCompile(`^` + clock + offset + `?$`),
	"duration": regexp.MustCompile(`^-?P\B(\d+Y)?(\d+M)?(\d+W)?(\d+D)?(T\B(\d+H)?(\d+M)?(\d+(\.\d+)?S)?)?$`),
}

func fitStandard(schema string, value any) any {
	const exactMax = 1 << 53 // a larger double may be whole only because it was rounded
	switch v := value.(type) {
	case bool:
		return onlyIf(schema == "boolean", value)
	case time.Time:
		return onlyIf(schema == "dateTime", value)
	case int64:
		isDouble := (schema == "double" || schema == "float") && -exactMax <= v && v <= exactMax
		return onlyIf(isDouble || schema == "long" || schema == "integer" && v == int64(int32(v)), value)
	case float64:
		if schema == "double" || schema == "float" && math.Abs(v) <= math.MaxFloat32 {
			return value
		}
		return onlyIf(v == math.Trunc(v) && math.Abs(v) <= exactMax, fitStandard(schema, int64(v)))
	case string:
		if grammar := grammars[schema]; grammar == nil || !grammar.MatchString(v) {
			return onlyIf(schema == "dateTime", rfc3339(v))
		}
		return onlyIf(!strings.HasPrefix(schema, "date") || rfc3339(v[:10]+"T00Z") != nil, value)
	case Values:
		name, _ := v["type"].(string)
		_, isGeometry := positionsOf(v["coordinates"], geometries[name])
		return onlyIf(isGeometry && len(v) == 2 && strings.EqualFold(name, schema), value)
	}
	return nil
}

func onlyIf(fits bool, value any) any {
	if fits {
		return value
	}
	return nil
}

var isoTime = regexp.MustCompile(
	`^(\d{4})-?(\d\d)-?(\d\d)[Tt ](\d\d)(?::?(\d\d)(?::?(\d\d(?:[.,]\d+)?))?)?(?:Z|([+-](?:[01]\d|2[0-3]))(?::?([0-5]\d))?)$`)

// rfc3339 returns a time of ISO 8601 as a text in UTC; nil unless it has a zone.
func rfc3339(text string) any {
	m := isoTime.FindStringSubmatch(text)
	if m == nil {
		return nil
	}
	rest := cmp.Or(m[5], "00") + cmp.Or(m[6], "00") + cmp.Or(m[7], "+00") + cmp.Or(m[8], "00")
	t, err := time.Parse("20060102150405-0700", strings.Join(m[1:5], "")+rest)
	return onlyIf(err == nil, strings.Replace(t.UTC().Format("2006-01-02T15:04:05.000000Z"), ".000000", "", 1))
}

// geometries has the least length of GeoJSON's coordinates at each depth. Only a ring needs 4.
var geometries = map[string][]int{
	"Point": {2}, "MultiPoint": {0, 2}, "LineString": {2, 2}, "MultiLineString": {0, 2, 2},
	"Polygon": {0, 4, 2}, "MultiPolygon": {0, 0, 4, 2},
}

// positionsOf returns the positions in coordinates, and whether these have a geometry's form.
func positionsOf(coordinates any, lengths []int) (positions [][]float64, ok bool) {
	items, ok := coordinates.([]any)
	if !ok || len(lengths) == 0 || len(items) < lengths[0] {
		return nil, false
	}
	var numbers []float64
	for _, item := range items {
		if v := reflect.ValueOf(item); v.CanInt() || v.CanFloat() {
			numbers = append(numbers, v.Convert(reflect.TypeFor[float64]()).Float())
		}
		inner, fits := positionsOf(item, lengths[1:])
		positions, ok = append(positions, inner...), ok && fits
	}
	if len(lengths) == 1 {
		return [][]float64{numbers}, len(numbers) == len(items)
	}
	return positions, ok && (lengths[0] != 4 || slices.Equal(positions[0], positions[len(positions)-1]))
}

var degrees = regexp.MustCompile(`(?i)^(deg|°)`)

// checkPositions refuses a geometry outside the globe, which the ledger would accept and keep.
func checkPositions(value any) (err error) {
	items, _ := value.([]any)
	if object, ok := value.(Values); ok {
		name, _ := object["type"].(string)
		positions, isGeometry := positionsOf(object["coordinates"], geometries[name])
		unit, hasUnit := object["unit"]
		if _, hasCRS := object["crs"]; hasCRS || isGeometry && hasUnit && !degrees.MatchString(fmt.Sprint(unit)) {
			return nil
		}
		for _, p := range positions {
			if isGeometry && (math.Abs(p[0]) > 180 || math.Abs(p[1]) > 90) {
				return errorf(ErrBadValue, "the position %v is outside the globe. The longitude comes first (-180 to "+
					"180), then the latitude (-90 to 90). For other coordinates, add the member crs or unit", p[:2])
			}
		}
		items = slices.Collect(maps.Values(object))
	}
	for _, item := range items {
		err = cmp.Or(err, checkPositions(item))
	}
	return err
}
