package otlp

import (
	"cmp"
	"log/slog"
	"net/url"
	"slices"
	"strings"
)

// The variables that say whether, where to and how spans are exported. The exporters
// and the SDK read the rest of OpenTelemetry's variables themselves: headers,
// certificates, sampler, batches.
const (
	endpointVar       = "OTEL_EXPORTER_OTLP_ENDPOINT"
	tracesEndpointVar = "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"
	protocolVar       = "OTEL_EXPORTER_OTLP_PROTOCOL"
	tracesProtocolVar = "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL"
	insecureVar       = "OTEL_EXPORTER_OTLP_INSECURE"
	tracesInsecureVar = "OTEL_EXPORTER_OTLP_TRACES_INSECURE"
	disabledVar       = "OTEL_SDK_DISABLED"
	exporterVar       = "OTEL_TRACES_EXPORTER"
)

// The protocols.
const (
	protocolGRPC     = "grpc"
	protocolHTTP     = "http/protobuf"
	protocolHTTPJSON = "http/json"
)

// exportTarget is where spans go.
type exportTarget struct{ protocol, url string }

// targetFromEnv reads the variables. It returns nil if nothing is to be exported, also
// because a variable cannot be followed, which is logged: no work depends on spans.
func targetFromEnv(env func(string) string, log *slog.Logger) *exportTarget {
	get := func(name string) string { return strings.TrimSpace(env(name)) }
	if strings.EqualFold(get(disabledVar), "true") || !isExportEnabled(get, log) {
		return nil
	}
	t := &exportTarget{protocol: protocolFromEnv(get, log)}
	name, text := tracesEndpointVar, get(tracesEndpointVar)
	if text == "" {
		name, text = endpointVar, get(endpointVar)
	}
	if text == "" {
		t.url = map[string]string{protocolGRPC: "http://localhost:4317"}[t.protocol]
		t.url = cmp.Or(t.url, "http://localhost:4318/v1/traces")
		return t
	}
	if !strings.Contains(text, "://") { // HOST:PORT, as some write for gRPC
		scheme := "https://"
		if strings.EqualFold(cmp.Or(get(tracesInsecureVar), get(insecureVar)), "true") {
			scheme = "http://"
		}
		text = scheme + text
	}
	u, err := url.Parse(text)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		log.Warn("no spans are exported: the endpoint is not an http or https URL", "variable", name)
		return nil
	}
	if t.protocol != protocolGRPC && name == endpointVar { // the other one is complete
		u = u.JoinPath("v1", "traces")
	}
	t.url = u.String()
	return t
}

// isExportEnabled reports whether spans are to be exported: if there is an endpoint, or if the
// exporter is asked for by name.
func isExportEnabled(get func(string) string, log *slog.Logger) bool {
	hasEndpoint := cmp.Or(get(tracesEndpointVar), get(endpointVar)) != ""
	names := strings.FieldsFunc(get(exporterVar), func(r rune) bool { return r == ',' || r == ' ' })
	for _, name := range names {
		if name != "otlp" && name != "none" {
			log.Warn("ignoring an unknown span exporter", "variable", exporterVar, "got", name, "want", "otlp or none")
		}
	}
	return slices.Contains(names, "otlp") || hasEndpoint && len(names) == 0
}

// protocolFromEnv is the protocol of spans, or of everything.
func protocolFromEnv(get func(string) string, log *slog.Logger) string {
	for _, name := range []string{tracesProtocolVar, protocolVar} {
		switch p := strings.ToLower(get(name)); p {
		case "":
		case protocolGRPC, protocolHTTP, protocolHTTPJSON:
			return p
		default:
			log.Warn("ignoring an unknown span protocol", "variable", name, "got", p, "want", "grpc, http/protobuf or http/json")
		}
	}
	return protocolGRPC
}
