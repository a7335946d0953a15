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

// canonicalInts returns the integers in the maps of a canonical value (docs/formats), by paths such
// as /limits/max_operations. This client reads no other part of a record of the state.
func canonicalInts(raw []byte) (ints map[string]int64, ok bool) {
	ints, ok = map[string]int64{}, true
	take := func(size uint32) []byte {
		if ok = ok && uint64(size) <= uint64(len(raw)); !ok {
			return make([]byte, 8)
		}
		taken := raw[:size]
		raw = raw[size:]
		return taken
	}
	count := func() uint32 { return binary.BigEndian.Uint32(take(4)) }
	var read func(path string, depth int)
	read = func(path string, depth int) {
		switch kind := take(1)[0]; kind {
		case 0, 1, 2: // null, false, true
		case 3:
			ints[path] = int64(binary.BigEndian.Uint64(take(8)))
		case 4, 7: // double, timestamp
			take(8)
		case 5, 6: // string, bytes
			take(count())
		case 8, 9: // list, map
			ok = ok && depth < valueDepthMax
			for left := count(); left > 0 && ok; left-- {
				key := ""
				if kind == 9 {
					key = string(take(count()))
				}
				ok = ok && len(key) <= 1024
				read(path+"/"+key, depth+1)
			}
		default:
			ok = false
		}
	}
	read("", 0)
	return ints, ok && len(raw) == 0
}
