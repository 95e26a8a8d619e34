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
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/internal/codec/jsoncodec"
	"github.com/taskraft/taskraft/internal/input/taskinput"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// jsonMarshaler is how messages are written and read: snake case, what is empty left out,
// and nothing unknown accepted.
type jsonMarshaler struct {
	runtime.JSONPb
	media        string
	prefix       string // before each message of a stream
	delimiter    string // behind it
	multiMessage bool   // a body is a sequence of messages
}

var (
	jsonpb          = runtime.JSONPb{MarshalOptions: protojson.MarshalOptions{UseProtoNames: true}}
	plainMarshaler  = &jsonMarshaler{JSONPb: jsonpb, media: mimeJSON, delimiter: "\n"}
	ndjsonMarshaler = &jsonMarshaler{JSONPb: jsonpb, media: mimeNDJSON, delimiter: "\n", multiMessage: true}
	sseMarshaler    = &jsonMarshaler{JSONPb: jsonpb, media: mimeSSE, prefix: "data: ", delimiter: "\n\n"}
)

// ContentType implements runtime.Marshaler.
func (f *jsonMarshaler) ContentType(any) string {
	if f.media == mimeSSE { // an answer that is no stream is one thing, not an event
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
				return []byte(":"), nil // its id alone
			}
		}
	}
	b, err := f.JSONPb.Marshal(v)
	return append([]byte(f.prefix), b...), err
}

// typicalResponseBytes is room for the most frequent answers, in bytes.
const typicalResponseBytes = 512

// appendMessage appends the JSON of a message.
func appendMessage(b []byte, m proto.Message) ([]byte, error) {
	if b, ok := jsoncodec.Append(b, m); ok {
		return b, nil
	}
	return jsonpb.MarshalAppend(b, m)
}

// marshalEvents makes a server-sent event of each event, under its cursor. A last one without
// data moves a browser's Last-Event-ID on behind what did not match.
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
			_, _ = in.Discard(len(bom)) // it was read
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

// byteOrderMark is what some editors write before a text.
const byteOrderMark = "\ufeff"

// requestBody is that of a request; what its reader has to say goes to the trial.
type requestBody struct {
	io.ReadCloser
	try *localTry
}

// readAll is io.ReadAll, without a copy for a body that is in memory.
func readAll(r io.Reader) ([]byte, error) {
	if b, ok := r.(*requestBody); ok {
		if buffered, ok := b.ReadCloser.(bufferedBody); ok {
			return buffered.Next(buffered.Len()), nil
		}
	}
	return io.ReadAll(r)
}

// bufferedBody is a body that has been read from its connection.
type bufferedBody struct{ *bytes.Buffer }

// Close implements io.Closer.
func (bufferedBody) Close() error { return nil }

// unmarshal reads one message and nothing behind it; v is a message or a pointer to
// a field that holds one. Without a body, as for PATCH, it says nothing but its error.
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
	warnings, err := taskinput.Unmarshal(data, m)
	if b != nil {
		b.try.addWarnings(warnings)
		b.try.inputErr, _ = errors.AsType[*taskinput.Error](err)
	}
	return err
}

// cleanProtoError takes out of a message what only its library means.
func cleanProtoError(s string) string {
	s = strings.ReplaceAll(s, "\u00a0", " ")
	return strings.TrimSpace(strings.TrimPrefix(s, "proto:"))
}
