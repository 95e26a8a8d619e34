package grpccodec

import (
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Incoming wraps a message so that the receiver can reject it before it is decoded. Unmarshal
// passes the encoded bytes to Accept, and leaves Message empty if Accept returns false. It does not
// report that as an error, because gRPC would then choose the response's status itself.
type Incoming struct {
	Message any
	Accept  func(encoded []byte) bool
}

// Footprint estimates the memory that a decoded message needs beyond its encoded bytes. An empty
// nested message takes two bytes on the wire, but hundreds once it is decoded.
type Footprint struct {
	Parts int // nested messages, at any depth
	Bytes int // the estimated size of the nested messages' structs, and of the elements of lists
}

// Estimated sizes in memory of a struct's header, of a field, and of a number in a list.
const structBytes, fieldBytes, numberBytes = 48, 16, 8

// EstimateFootprint scans an encoded message of m's type. It stops once it has found more than
// maxParts nested messages.
func EstimateFootprint(encoded []byte, m proto.Message, maxParts int) (f Footprint) {
	f.add(encoded, loadFieldCosts(m.ProtoReflect().Descriptor()), maxParts, protowire.DefaultRecursionLimit)
	return f
}

// add adds the footprint of the message in b. It stops at malformed or too deeply nested input,
// where the decoder also stops.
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

// fieldCosts holds the memory costs of a message's fields, indexed by field number. Consulting the
// descriptors for each field would take half as long as decoding the message.
type fieldCosts []struct {
	// inner returns the field costs of a nested message, and is nil for any other field. It is
	// lazy, because message types can be recursive.
	inner                  func() fieldCosts
	message, each, perByte int
}

var fieldCostsCache sync.Map // keyed by message descriptor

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
