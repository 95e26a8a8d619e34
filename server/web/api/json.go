package api

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/internal/codec/jsoncodec"
	"github.com/taskraft/taskraft/internal/input/taskinput"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// jsonMarshaler encodes and decodes messages for the gateway. It writes field names in snake case,
// omits empty fields, and rejects unknown fields.
type jsonMarshaler struct {
	runtime.JSONPb
	media        string
	prefix       string // written before each message of a stream
	delimiter    string // written after each message of a stream
	multiMessage bool   // a request body is a sequence of messages
}

var (
	jsonpb          = runtime.JSONPb{UseProtoNames: true}
	plainMarshaler  = &jsonMarshaler{JSONPb: jsonpb, media: mimeJSON, delimiter: "\n"}
	ndjsonMarshaler = &jsonMarshaler{JSONPb: jsonpb, media: mimeNDJSON, delimiter: "\n", multiMessage: true}
	sseMarshaler    = &jsonMarshaler{JSONPb: jsonpb, media: mimeSSE, prefix: "data: ", delimiter: "\n\n"}
)

// ContentType implements runtime.Marshaler.
func (f *jsonMarshaler) ContentType(any) string {
	if f.media == mimeSSE { // a response that is not a stream is plain JSON, not an event
		return mimeJSON
	}
	return f.media
}

// Delimiter implements runtime.Delimited.
func (f *jsonMarshaler) Delimiter() []byte { return []byte(f.delimiter) }

// StreamContentType implements runtime.StreamContentType.
func (f *jsonMarshaler) StreamContentType(any) string {
	if f.media == mimeJSON {
		return mimeNDJSON
	}
	return f.media
}

// Marshal implements runtime.Marshaler.
func (f *jsonMarshaler) Marshal(v any) ([]byte, error) {
	if m, ok := v.(proto.Message); ok {
		return appendMessage(make([]byte, 0, typicalResponseBytes), m)
	}
	if f.media != mimeSSE {
		return f.JSONPb.Marshal(v)
	}
	if m, ok := v.(map[string]any); ok {
		switch m := m["result"].(type) {
		case *taskraftv1.WatchEventsResponse:
			return f.marshalEvents(m)
		case *taskraftv1.FollowTaskResponse:
			if isEmptyUpdate(m) {
				// A line with only a colon is a comment in server-sent events, so the event carries
				// nothing but its id.
				return []byte(":"), nil
			}
		}
	}
	b, err := f.JSONPb.Marshal(v)
	return append([]byte(f.prefix), b...), err
}

// typicalResponseBytes is an initial buffer size that fits the most frequent responses.
const typicalResponseBytes = 512

// appendMessage appends the JSON of a message.
func appendMessage(b []byte, m proto.Message) ([]byte, error) {
	if b, ok := jsoncodec.Append(b, m); ok {
		return b, nil
	}
	return jsonpb.MarshalAppend(b, m)
}

// marshalEvents encodes each event as a server-sent event, with its cursor as the id. A final event
// without data advances the browser's Last-Event-ID past the events that did not match the filter.
func (f *jsonMarshaler) marshalEvents(m *taskraftv1.WatchEventsResponse) ([]byte, error) {
	var out []byte
	for _, e := range m.GetEvents() {
		b, err := f.JSONPb.Marshal(e)
		if err != nil {
			return nil, err
		}
		out = fmt.Appendf(out, "id: %s\n%s%s%s", e.GetCursor(), f.prefix, b, f.delimiter)
	}
	return fmt.Appendf(out, "id: %s", m.GetCursor()), nil
}

// NewDecoder implements runtime.Marshaler.
func (f *jsonMarshaler) NewDecoder(r io.Reader) runtime.Decoder {
	b, _ := r.(*requestBody)
	if f.multiMessage {
		in := bufio.NewReader(r)
		if bom, _ := in.Peek(len(byteOrderMark)); string(bom) == byteOrderMark {
			_, _ = in.Discard(len(bom)) // cannot fail, because Peek has buffered these bytes
		}
		d := json.NewDecoder(in)
		return runtime.DecoderFunc(func(v any) error {
			var raw json.RawMessage
			if err := d.Decode(&raw); err != nil {
				return err
			}
			return b.unmarshal(raw, v)
		})
	}
	return runtime.DecoderFunc(func(v any) error {
		data, err := readAll(r)
		if err != nil {
			return err
		}
		if len(bytes.TrimSpace(data)) == 0 {
			return io.EOF
		}
		return b.unmarshal(data, v)
	})
}

// byteOrderMark is the UTF-8 BOM, which some editors write at the start of a file.
const byteOrderMark = "\ufeff"

// requestBody is a request's body, together with the place where the JSON decoder records warnings
// and invalid fields.
type requestBody struct {
	io.ReadCloser
	localTry *localTry
}

// readAll is like io.ReadAll, but avoids a copy if the body is already in memory.
func readAll(r io.Reader) ([]byte, error) {
	if b, ok := r.(*requestBody); ok {
		if buffered, ok := b.ReadCloser.(bufferedBody); ok {
			return buffered.Next(buffered.Len()), nil
		}
	}
	return io.ReadAll(r)
}

// bufferedBody is a body that has already been read into memory.
type bufferedBody struct{ *bytes.Buffer }

// Close implements io.Closer.
func (bufferedBody) Close() error { return nil }

// unmarshal decodes data as exactly one message. v is a message, or a pointer to a field that holds
// a message. b is nil if the gateway has replaced the body's reader, as it does for PATCH. Warnings
// and invalid fields are then not recorded, and only the error is returned.
func (b *requestBody) unmarshal(data []byte, v any) error {
	m, ok := v.(proto.Message)
	if !ok {
		field := reflect.ValueOf(v).Elem()
		if field.Kind() != reflect.Pointer {
			return fmt.Errorf("body of type %T", v)
		}
		fresh := reflect.New(field.Type().Elem())
		if m, ok = fresh.Interface().(proto.Message); !ok {
			return fmt.Errorf("body of type %T", v)
		}
		field.Set(fresh)
	}
	decode := taskinput.UnmarshalStrict
	if b.isEncodedByProgram(m) {
		decode = taskinput.Unmarshal
	}
	warnings, err := decode(data, m)
	if b != nil {
		b.localTry.addWarnings(warnings)
		b.localTry.inputErr, _ = errors.AsType[*taskinput.Error](err)
	}
	return err
}

// isEncodedByProgram reports whether base64 in the body is accepted even if it looks like plain text.
// SDKs, which send call ids, encode arbitrary bytes. So do uploads, and so do workers, for which a
// rejected result would repeat finished work.
func (b *requestBody) isEncodedByProgram(m proto.Message) bool {
	switch m.ProtoReflect().Descriptor().ParentFile() {
	case taskraftv1.File_taskraft_v1_task_proto, taskraftv1.File_taskraft_v1_batch_proto, taskraftv1.File_taskraft_v1_schedule_proto:
		return b != nil && b.localTry.req.Header.Get(callHeader) != ""
	}
	return true
}

// cleanProtoError removes the protobuf library's prefix and non-breaking spaces from an error
// message.
func cleanProtoError(s string) string {
	s = strings.ReplaceAll(s, "\u00a0", " ")
	return strings.TrimSpace(strings.TrimPrefix(s, "proto:"))
}
