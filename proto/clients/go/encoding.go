package twinledger

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Marshal encodes a message in the one form that the ledger accepts, with its fields in the order
// of their numbers. proto.Marshal writes a oneof last. Unknown fields, NaN and text that is not
// UTF-8 are refused.
func Marshal(message proto.Message) ([]byte, error) {
	if message == nil {
		return nil, errorf(ErrBadRequest, "the message is nil")
	}
	raw, err := proto.Marshal(message)
	if err != nil {
		return nil, errorf(ErrMalformed, "%w", err)
	}
	if err := sortFields(raw, message.ProtoReflect().Descriptor()); err != nil {
		return nil, err
	}
	return raw, nil
}

// sortFields reorders an encoded message in place, which changes no length.
func sortFields(raw []byte, message protoreflect.MessageDescriptor) error {
	type field struct {
		number protowire.Number
		bytes  []byte
	}
	fields := make([]field, 0, 8)
	for rest := raw; len(rest) > 0; {
		number, wireType, size := protowire.ConsumeField(rest)
		descriptor := message.Fields().ByNumber(number)
		if size < 0 || descriptor == nil {
			return errorf(ErrUnknownField, "field %d of %s is unknown to this client", number, message.Name())
		}
		content := rest[protowire.SizeTag(number):size]
		if wireType == protowire.BytesType {
			content, _ = protowire.ConsumeBytes(content)
		}
		if nested := descriptor.Message(); nested != nil {
			if err := sortFields(content, nested); err != nil {
				return err
			}
		}
		for ; descriptor.Kind() == protoreflect.DoubleKind && len(content) >= 8; content = content[8:] {
			if math.IsNaN(math.Float64frombits(binary.LittleEndian.Uint64(content))) {
				return errorf(ErrNotFinite, "%s is NaN", descriptor.FullName())
			}
		}
		fields, rest = append(fields, field{number, rest[:size]}), rest[size:]
	}
	byNumber := func(a, b field) int { return cmp.Compare(a.number, b.number) }
	if !slices.IsSortedFunc(fields, byNumber) {
		slices.SortStableFunc(fields, byNumber)
		sorted := make([]byte, 0, len(raw))
		for _, each := range fields {
			sorted = append(sorted, each.bytes...)
		}
		copy(raw, sorted)
	}
	return nil
}

// decodeCanonical reads a record of the state (docs/formats). Doubles become nil: this client needs none.
func decodeCanonical(raw []byte) (value any, ok bool) {
	ok = true
	take := func(size uint32) []byte {
		if ok = ok && uint64(size) <= uint64(len(raw)); !ok {
			return make([]byte, 8)
		}
		taken := raw[:size]
		raw = raw[size:]
		return taken
	}
	count := func() uint32 { return binary.BigEndian.Uint32(take(4)) }
	var read func(depth int) any
	read = func(depth int) any {
		switch kind := take(1)[0]; kind {
		case 0:
		case 1, 2:
			return kind == 2
		case 3:
			return int64(binary.BigEndian.Uint64(take(8)))
		case 4:
			take(8)
		case 5:
			return string(take(count()))
		case 6:
			return take(count())
		case 7:
			return timeOf(int64(binary.BigEndian.Uint64(take(8))))
		case 8, 9:
			items, entries := []any{}, map[string]any{}
			ok = ok && depth < valueDepthMax
			for left := count(); left > 0 && ok; left-- {
				if kind == 8 {
					items = append(items, read(depth+1))
				} else if key := string(take(count())); len(key) <= 1024 {
					entries[key] = read(depth + 1)
				} else {
					ok = false
				}
			}
			if kind == 8 {
				return items
			}
			return entries
		default:
			ok = false
		}
		return nil
	}
	value = read(0)
	return value, ok && len(raw) == 0
}

// field returns an entry of a decoded map; the zero value if it has none of this type.
func field[T any](record any, key string) T {
	entries, _ := record.(map[string]any)
	value, _ := entries[key].(T)
	return value
}

// firstText returns the string with which a decoded list begins, or "".
func firstText(list any) (text string) {
	if items, _ := list.([]any); len(items) > 0 {
		text, _ = items[0].(string)
	}
	return text
}

// appendCanonical encodes an int64, a string, bytes, or a list of such values.
func appendCanonical(raw []byte, value any) []byte {
	begin := func(kind byte, size int) []byte {
		return binary.BigEndian.AppendUint32(append(raw, kind), uint32(size))
	}
	switch value := value.(type) {
	case int64:
		return binary.BigEndian.AppendUint64(append(raw, 3), uint64(value))
	case string:
		return append(begin(5, len(value)), value...)
	case []byte:
		return append(begin(6, len(value)), value...)
	case []any:
		raw = begin(8, len(value))
		for _, item := range value {
			raw = appendCanonical(raw, item)
		}
	}
	return raw
}
