package api

import (
	"context"
	"errors"
	"io"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// responseStream wraps a server stream. Its Header method waits for the first message, so that a
// stream that is rejected gets a proper HTTP status, and can still be tried on another master.
type responseStream struct {
	grpc.ClientStream
	ctx         context.Context
	messageType protoreflect.FullName
	first       proto.Message // received by Header, and not yet returned by RecvMsg
	firstErr    error         // io.EOF if the stream closed without a message
	recvCount   int           // number of RecvMsg calls so far
}

func newResponseStream(ctx context.Context, s grpc.ClientStream, method string) *responseStream {
	name := protoreflect.FullName(strings.ReplaceAll(strings.TrimPrefix(method, "/"), "/", "."))
	d, err := protoregistry.GlobalFiles.FindDescriptorByName(name)
	if err != nil {
		panic(err) // the gateway calls only methods that exist
	}
	return &responseStream{ClientStream: s, ctx: ctx, messageType: d.(protoreflect.MethodDescriptor).Output().FullName()}
}

// Header implements grpc.ClientStream.
func (s *responseStream) Header() (metadata.MD, error) {
	msgType, err := protoregistry.GlobalTypes.FindMessageByName(s.messageType)
	if err != nil {
		return nil, err
	}
	first := msgType.New().Interface()
	switch err := s.ClientStream.RecvMsg(first); {
	case errors.Is(err, io.EOF):
		s.firstErr = err
	case err != nil:
		return nil, err
	default:
		s.first = first
	}
	return s.ClientStream.Header()
}

// RecvMsg implements grpc.ClientStream.
func (s *responseStream) RecvMsg(m any) error {
	if s.recvCount > 0 && headersFromContext(s.ctx).isHead {
		return io.EOF // a HEAD request needs only the headers
	}
	s.recvCount++
	switch {
	case s.firstErr != nil:
		return s.firstErr
	case s.first != nil:
		proto.Merge(m.(proto.Message), s.first)
		s.first = nil
	default:
		if err := s.ClientStream.RecvMsg(m); err != nil {
			return err
		}
	}
	if sse, ok := s.ctx.Value(sseWriterKey{}).(*sseWriter); ok {
		sse.prepareMessage(m)
	}
	return nil
}
