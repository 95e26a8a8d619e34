package grpccodec

import (
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Incoming has Unmarshal ask whether to accept a message before it decodes it. One that is not
// accepted stays empty. That is no error of Unmarshal: gRPC would answer with a status of its own.
type Incoming struct {
	Message any
	Accept  func(encoded []byte) bool
}

// Footprint is what decoding adds to the bytes of a message. An empty message within it takes two bytes, and
// hundreds when it is decoded.
type Footprint struct {
	Parts int // messages, at any depth
	Bytes int // an estimate for their structs, and for the elements of lists
}

// Sizes in memory.
const structBytes, fieldBytes, numberBytes = 48, 16, 8

// EstimateFootprint measures an encoded message of m's type, until it has found more than maxMessageParts.
func EstimateFootprint(encoded []byte, m proto.Message, maxParts int) (f Footprint) {
	f.add(encoded, loadFieldCosts(m.ProtoReflect().Descriptor()), maxParts, protowire.DefaultRecursionLimit)
	return f
}

// add stops at what cannot be read or is nested too deeply, which is not decoded either.
func (f *Footprint) add(b []byte, fields fieldCosts, maxParts, depth int) {
	for len(b) > 0 && f.Parts <= maxParts && depth > 0 {
		num, typ, tag := protowire.ConsumeTag(b)
		if tag < 0 {
			return
		}
		size := protowire.ConsumeFieldValue(num, typ, b[tag:])
		if size < 0 {
			return
		}
		if int(num) < len(fields) {
			if field := &fields[num]; typ == protowire.BytesType && field.inner != nil {
				body, _ := protowire.ConsumeBytes(b[tag:])
				f.Parts++
				f.Bytes += field.message
				f.add(body, field.inner(), maxParts, depth-1)
			} else {
				f.Bytes += field.each + field.perByte*size
			}
		}
		b = b[tag+size:]
	}
}

// fieldCosts has the sizes of a message's fields in memory, by their numbers. Asking the descriptors for each field
// would take half as long as decoding it.
type fieldCosts []struct {
	inner                  func() fieldCosts // of a message; types can be recursive
	message, each, perByte int
}

var fieldCostsCache sync.Map // by descriptor

func loadFieldCosts(m protoreflect.MessageDescriptor) fieldCosts {
	if cached, ok := fieldCostsCache.Load(m); ok {
		return cached.(fieldCosts)
	}
	var costs fieldCosts
	for i := range m.Fields().Len() {
		field := m.Fields().Get(i)
		costs = append(costs, make(fieldCosts, max(int(field.Number())+1-len(costs), 0))...)
		cost := &costs[field.Number()]
		if inner := field.Message(); inner != nil {
			cost.inner, cost.message = sync.OnceValue(func() fieldCosts { return loadFieldCosts(inner) }), structBytes+fieldBytes*inner.Fields().Len()
		}
		switch {
		case field.IsPacked():
			cost.perByte = numberBytes
		case field.IsList():
			cost.each = fieldBytes
		}
	}
	fieldCostsCache.Store(m, costs)
	return costs
}
