package grpccodec

import (
	"fmt"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
)

// Proto implements encoding.CodecV2 as gRPC's own codec of that name does.
type Proto struct{}

var _ encoding.CodecV2 = Proto{}

// Name is the content subtype, application/grpc+proto.
func (Proto) Name() string { return "proto" }

// Marshal fails for what is no message, and for strings that are not UTF-8.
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
	options := proto.MarshalOptions{UseCachedSize: true} // of the line above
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

// Unmarshal fails for what is no message, and as proto.Unmarshal does.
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
	defer b.Free() // protobuf copies what it takes from it
	if filtered && !in.Accept(b.ReadOnlyData()) {
		return nil
	}
	if readFast(b.ReadOnlyData(), v) {
		return nil
	}
	return proto.Unmarshal(b.ReadOnlyData(), m)
}
