package grpccodec

import (
	"fmt"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
)

// Proto implements encoding.CodecV2, with the same wire format as gRPC's "proto" codec.
type Proto struct{}

var _ encoding.CodecV2 = Proto{}

// Name returns the content subtype, as in application/grpc+proto.
func (Proto) Name() string { return "proto" }

// Marshal encodes v. It fails if v is not a proto.Message, or contains a string that is not UTF-8.
func (Proto) Marshal(v any) (mem.BufferSlice, error) {
	m, ok := v.(proto.Message)
	if !ok {
		return nil, fmt.Errorf("marshal %T: want a proto.Message", v)
	}
	if n := fastSizeBound(v); n > 0 {
		if b, ok := writeFast(v, n); ok {
			return mem.BufferSlice{mem.NewBuffer(b, buffers)}, nil
		}
	}
	size := proto.Size(m)
	options := proto.MarshalOptions{UseCachedSize: true} // cached by proto.Size above
	if mem.IsBelowBufferPoolingThreshold(size) {
		b, err := options.Marshal(m)
		if err != nil {
			return nil, err
		}
		return mem.BufferSlice{mem.SliceBuffer(b)}, nil
	}
	b := buffers.Get(size)
	if _, err := options.MarshalAppend((*b)[:0], m); err != nil {
		buffers.Put(b)
		return nil, err
	}
	return mem.BufferSlice{mem.NewBuffer(b, buffers)}, nil
}

// Unmarshal decodes data into v, which must be a proto.Message or an *Incoming. It rejects the same
// input as proto.Unmarshal.
func (Proto) Unmarshal(data mem.BufferSlice, v any) error {
	in, filtered := v.(*Incoming)
	if filtered {
		v = in.Message
	}
	m, ok := v.(proto.Message)
	if !ok {
		return fmt.Errorf("unmarshal %T: want a proto.Message", v)
	}
	b := data.MaterializeToBuffer(buffers)
	defer b.Free() // the decoded message does not alias b
	if filtered && !in.Accept(b.ReadOnlyData()) {
		return nil
	}
	if readFast(b.ReadOnlyData(), v) {
		return nil
	}
	return proto.Unmarshal(b.ReadOnlyData(), m)
}
