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

// responseStream is the stream of answers to one request. Its Header waits for the first
// of them: a stream that is refused is refused with a status of its own, and can still
// be tried on another master.
type responseStream struct {
	grpc.ClientStream
	ctx         context.Context
	messageType protoreflect.FullName
	first       proto.Message // received and not yet given out
	firstErr    error         // in place of the first
	recvCount   int           // given out
}

func newResponseStream(ctx context.Context, s grpc.ClientStream, method string) *responseStream {
	name := protoreflect.FullName(strings.ReplaceAll(strings.TrimPrefix(method, "/"), "/", "."))
	d, err := protoregistry.GlobalFiles.FindDescriptorByName(name)
	if err != nil {
		panic(err) // the gateway calls methods that exist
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
		return io.EOF // HEAD asks for what comes before the stream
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
