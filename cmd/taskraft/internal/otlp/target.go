package otlp

import (
	"cmp"
	"log/slog"
	"net/url"
	"slices"
	"strings"
)

// These variables determine whether spans are exported, to where, and with which protocol. The
// exporters and the SDK read OpenTelemetry's other variables themselves, such as those for headers,
// certificates, sampling and batching.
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

// The supported values of protocolVar.
const (
	protocolGRPC     = "grpc"
	protocolHTTP     = "http/protobuf"
	protocolHTTPJSON = "http/json"
)

// exportTarget is the collector that spans are sent to.
type exportTarget struct{ protocol, url string }

// targetFromEnv returns the collector that the environment specifies, or nil if export is disabled.
// An invalid endpoint is logged and disables the export, because no work depends on spans.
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
	if !strings.Contains(text, "://") { // HOST:PORT, which is common for gRPC
		scheme := "https://"
		if strings.EqualFold(cmp.Or(get(tracesInsecureVar), get(insecureVar)), "true") {
			scheme = "http://"
		}
		text = scheme + text
	}
	u, err := url.Parse(text)
	if err != nil || u.Host == "" || (u.Scheme != "http" && u.Scheme != "https") {
		log.Warn("no spans are exported: the endpoint is not an http or https URL", "variable", name)
		return nil
	}
	if t.protocol != protocolGRPC && name == endpointVar { // tracesEndpointVar already includes the path
		u = u.JoinPath("v1", "traces")
	}
	t.url = u.String()
	return t
}

// isExportEnabled reports whether spans are to be exported. That is the case if exporterVar lists
// "otlp", or if it is unset and an endpoint is set.
func isExportEnabled(get func(string) string, log *slog.Logger) bool {
	hasEndpoint := cmp.Or(get(tracesEndpointVar), get(endpointVar)) != ""
	names := strings.FieldsFunc(get(exporterVar), func(r rune) bool { return r == ',' || r == ' ' })
	for _, name := range names {
		if name != "otlp" && name != "none" {
			log.Warn("ignoring an unknown span exporter", "variable", exporterVar, "got", name, "want", "otlp or none")
		}
	}
	return slices.Contains(names, "otlp") || (hasEndpoint && len(names) == 0)
}

// protocolFromEnv returns the protocol that is configured for traces, or else the general protocol.
// The default is gRPC.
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
