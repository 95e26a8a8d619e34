package otlp

import (
	"bytes"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// fakeEnv returns a lookup function for variables, which lists NAME=VALUE pairs without their OTEL_
// prefix.
func fakeEnv(variables string) func(string) string {
	all := make(map[string]string)
	for v := range strings.FieldsSeq(variables) {
		name, value, _ := strings.Cut(v, "=")
		all["OTEL_"+name] = value
	}
	return func(name string) string { return all[name] }
}

func TestTarget(t *testing.T) {
	for _, tt := range []struct{ variables, want, warning string }{
		{"", "", ""},
		{"EXPORTER_OTLP_ENDPOINT=http://c:4317", "grpc http://c:4317", ""},
		{"EXPORTER_OTLP_ENDPOINT=http://c:4317 SDK_DISABLED=true", "", ""},
		{"EXPORTER_OTLP_ENDPOINT=http://c:4317 TRACES_EXPORTER=none", "", ""},
		{"EXPORTER_OTLP_ENDPOINT=http://c:4317 TRACES_EXPORTER=zipkin", "", "TRACES_EXPORTER"},
		{"EXPORTER_OTLP_ENDPOINT=http://c:4317 TRACES_EXPORTER=otlp,console", "grpc http://c:4317", "console"},
		{"EXPORTER_OTLP_PROTOCOL=http/protobuf", "", ""},
		{"TRACES_EXPORTER=otlp", "grpc http://localhost:4317", ""},
		{"TRACES_EXPORTER=otlp EXPORTER_OTLP_PROTOCOL=http/protobuf", "http/protobuf http://localhost:4318/v1/traces", ""},
		{"EXPORTER_OTLP_ENDPOINT=https://c/otel/ EXPORTER_OTLP_PROTOCOL=http/protobuf", "http/protobuf https://c/otel/v1/traces", ""},
		{"EXPORTER_OTLP_ENDPOINT=http://c:4318 EXPORTER_OTLP_TRACES_PROTOCOL=http/json EXPORTER_OTLP_PROTOCOL=grpc", "http/json http://c:4318/v1/traces", ""},
		{"EXPORTER_OTLP_TRACES_ENDPOINT=http://c:4318/spans EXPORTER_OTLP_ENDPOINT=http://d EXPORTER_OTLP_PROTOCOL=http/protobuf", "http/protobuf http://c:4318/spans", ""},
		{"EXPORTER_OTLP_ENDPOINT=http://c:4317 EXPORTER_OTLP_PROTOCOL=http", "grpc http://c:4317", "http/protobuf"},
		{"EXPORTER_OTLP_ENDPOINT=c:4317", "grpc https://c:4317", ""},
		{"EXPORTER_OTLP_ENDPOINT=c:4317 EXPORTER_OTLP_INSECURE=true", "grpc http://c:4317", ""},
		{"EXPORTER_OTLP_ENDPOINT=ftp://c", "", "EXPORTER_OTLP_ENDPOINT"},
		{"EXPORTER_OTLP_ENDPOINT=http://%zz", "", "EXPORTER_OTLP_ENDPOINT"},
	} {
		var log bytes.Buffer
		got := ""
		if to := targetFromEnv(fakeEnv(tt.variables), slog.New(slog.NewTextHandler(&log, nil))); to != nil {
			got = to.protocol + " " + to.url
		}
		if got != tt.want || (tt.warning == "") != (log.Len() == 0) || !strings.Contains(log.String(), tt.warning) {
			t.Errorf("%s: got %q, want %q, and a warning of %q in %q", tt.variables, got, tt.want, tt.warning, log.String())
		}
	}
}

// TestExportOverHTTP sends a span in both encodings.
func TestExportOverHTTP(t *testing.T) {
	for protocol, decode := range map[string]func([]byte, proto.Message) error{
		"http/protobuf": proto.Unmarshal, "http/json": protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal,
	} {
		got := make(chan string, 1)
		server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			var m collector.ExportTraceServiceRequest
			if err := decode(body, &m); err != nil || len(m.GetResourceSpans()) == 0 {
				got <- "no spans"
				return
			}
			got <- r.URL.Path + " " + m.GetResourceSpans()[0].GetScopeSpans()[0].GetSpans()[0].GetName()
		}))
		p := Start(t.Context(), fakeEnv("EXPORTER_OTLP_ENDPOINT="+server.URL+" EXPORTER_OTLP_PROTOCOL="+protocol), Service{Name: "s"}, slog.New(slog.DiscardHandler))
		_, span := p.Tracer().Tracer("t").Start(t.Context(), "work")
		span.End()
		p.Close()
		server.Close()
		if len(got) == 0 {
			t.Errorf("%s: nothing was exported", protocol)
		} else if text := <-got; text != "/v1/traces work" {
			t.Errorf("%s: got %q", protocol, text)
		}
	}
}
