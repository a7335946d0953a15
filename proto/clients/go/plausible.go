package twinledger

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	pb "twinledger.example/twinledger/twinledgerv1"
)

const ifMeant = "If it is meant, set Config.AllowImplausible"

// degreesMax has the names that a mirror's map reads as degrees.
var degreesMax = map[string]float64{"latitude": 90, "lat": 90, "longitude": 180, "lon": 180, "lng": 180}

// checkPlausible refuses the time of a clock that was never set, and a latitude or longitude that
// is out of range. The ledger would accept and keep them.
func checkPlausible(operations []*pb.Operation) (err error) {
	for _, operation := range operations {
		kind := kindOf(operation)
		if kind == nil {
			continue
		}
		message := operation.ProtoReflect().Get(kind).Message()
		if field := message.Descriptor().Fields().ByName("observed_at_us"); field != nil && message.Has(field) {
			err = cmp.Or(err, checkClock("the observation", message.Get(field).Int()))
		}
		for _, batch := range operation.GetRecord().GetBatches() {
			err = cmp.Or(err, checkBatch(batch))
		}
		err = cmp.Or(err, checkDegrees(namedValues(message.Interface())), checkPlausible(operation.GetAskApproval().GetOperations()))
	}
	return err
}

func checkClock(subject string, us int64) error {
	const dayUs = int64(24 * time.Hour / time.Microsecond)
	if -dayUs <= us && us < 365*dayUs { // in the east, 1970 begins before it does in UTC
		return errorf(ErrBadSampleTime, "%.80s is dated in 1970, as if a clock was never set. %s", subject, ifMeant)
	}
	return nil
}

func checkBatch(batch *pb.Batch) (err error) {
	if len(batch.TimesUs) > 0 { // all of them lie in one hour
		err = checkClock(batch.Series, batch.TimesUs[0])
	}
	if _, isCoordinate := degreesMax[lastName(batch.Series)]; isCoordinate {
		for _, number := range batch.Doubles {
			err = cmp.Or(err, checkRange(batch.Series, number))
		}
		for _, number := range batch.Ints {
			err = cmp.Or(err, checkRange(batch.Series, float64(number)))
		}
	}
	for _, value := range batch.Values {
		err = cmp.Or(err, checkValue(batch.Series, value, true))
	}
	return err
}

type namedValue struct {
	path  string
	value *pb.Value
}

// namedValues returns the values in the message of an operation, except samples.
func namedValues(message any) (values []namedValue) {
	switch m := message.(type) {
	case interface{ GetChanges() []*pb.PropertyChange }:
		for _, change := range m.GetChanges() {
			values = append(values, namedValue{change.Path, change.GetSet()})
		}
	case *pb.CorrectSamples:
		for _, change := range m.Changes {
			values = append(values, namedValue{m.Series, change.GetNewValue()})
		}
	case *pb.Relate:
		values = append(values, namedValue{m.Name, m.Properties})
	case *pb.SendCommand:
		values = append(values, namedValue{m.Name, m.Value})
	case *pb.RaiseEvent:
		values = append(values, namedValue{m.Name, m.Value})
	case *pb.AnswerCommand:
		values = append(values, namedValue{m.Name, m.GetResult()})
	}
	return values
}

// checkDegrees leaves a number alone if crs, or a unit that is not degrees, stands beside it.
func checkDegrees(values []namedValue) (err error) {
	var projected []string
	for _, each := range values {
		parent, name := splitPath(each.path)
		if name == "crs" || name == "unit" && !degrees.MatchString(each.value.GetStringValue()) {
			projected = append(projected, parent)
		}
	}
	for _, each := range values {
		parent, _ := splitPath(each.path)
		err = cmp.Or(err, checkValue(each.path, each.value, !slices.Contains(projected, parent)))
	}
	return err
}

func checkValue(path string, value *pb.Value, isGeographic bool) (err error) {
	var members []namedValue
	for _, entry := range value.GetMapValue().GetEntries() {
		if entry.Key == "crs" {
			return nil
		}
		members = append(members, namedValue{path + "/" + entry.Key, entry.Value})
	}
	for _, item := range value.GetListValue().GetItems() {
		err = cmp.Or(err, checkValue(path, item, isGeographic))
	}
	if isGeographic {
		err = cmp.Or(err, checkRange(path, cmp.Or(value.GetDoubleValue(), float64(value.GetIntValue()))))
	}
	return cmp.Or(err, checkDegrees(members))
}

func checkRange(path string, number float64) error {
	if most, isCoordinate := degreesMax[lastName(path)]; isCoordinate && math.Abs(number) > most {
		return errorf(ErrBadValue, "%.80q gets a number outside -%v to %v degrees. Are latitude and longitude swapped? %s",
			path, most, most, ifMeant)
	}
	return nil
}

func splitPath(path string) (parent, name string) {
	at := strings.LastIndexByte(path, '/') + 1
	return path[:at], path[at:]
}

func lastName(path string) string {
	_, name := splitPath(path)
	return strings.ToLower(name)
}
