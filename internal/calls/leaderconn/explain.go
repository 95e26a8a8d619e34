package leaderconn

import (
	"errors"
	"io"
	"regexp"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/internal/calls/tunnel"
)

// gRPC returns why a connection failed as text only. Each line has words of that text and
// what they mean; the first that is found counts.
var knownConnErrors = []struct {
	text, why string
	stranger  bool // something answers that is no master
}{
	{"looked like an HTTP/1.1 header", "answers HTTP, not gRPC: the gRPC port is usually two lower", true},
	{"tls: no application protocol", "uses TLS, but not for gRPC: if it is a master's Raft or HTTP port, the gRPC port is usually one or two lower", true},
	{"frame too large", "answers, but not in gRPC", true},
	{"produced zero addresses", "no such host", false},
	{"no such host", "no such host", false},
	{"connection refused", "connection refused", false},
	{"no route to host", "no route to host", false},
	{"network is unreachable", "network is unreachable", false},
	{"i/o timeout", "does not answer", false},
	{"context deadline exceeded", "does not answer", false},
	{"error reading server preface", "closes the connection without an answer", false},
	{"error reading from server", "connection lost", false},
	{"transport is closing", "connection lost", false},
}

// proxyErrorPrefix begins the reason when a proxy does not connect to the address.
const proxyErrorPrefix = "the proxy answers "

// proxyStatusPattern finds the proxy's status in gRPC's text.
var proxyStatusPattern = regexp.MustCompile(`failed to do connect handshake, .*?([1-5]\d\d [A-Z][A-Za-z -]*)`)

// httpStatusPattern finds the status with which a server of HTTP/2 answers that has no gRPC.
var httpStatusPattern = regexp.MustCompile(`unexpected HTTP status code received from server: (\d+ \([^)]*\))`)

// explainConnError says in plain words why a master's watch stream failed, and whether something
// answers there that is no master.
func explainConnError(err error) (explanation string, nonMaster bool) {
	st := status.Convert(err)
	text := st.Message()
	switch {
	case Reason(err) != "":
		return text, false
	case errors.Is(err, io.EOF):
		return "connection lost", false
	case st.Code() == codes.Unimplemented && strings.Contains(text, "Raft port"):
		return "is a master's Raft port: the gRPC port is usually one lower", true
	case st.Code() == codes.Unimplemented:
		return "answers, but is not a Taskraft master", true
	}
	if found := httpStatusPattern.FindStringSubmatch(text); found != nil {
		return "answers with HTTP status " + found[1], false
	}
	if st.Code() != codes.Unavailable {
		return "answers with an error: " + text, false
	}
	if found := proxyStatusPattern.FindStringSubmatch(text); found != nil {
		return proxyErrorPrefix + found[1], false
	}
	if _, explanation, rejected := strings.Cut(text, tunnel.RejectedPrefix); rejected {
		return tunnel.RejectedPrefix + strings.TrimSuffix(explanation, `"`), true
	}
	for _, known := range knownConnErrors {
		if strings.Contains(text, known.text) {
			return known.why, known.stranger
		}
	}
	if _, cause, dialled := strings.Cut(text, "Error while dialing: "); dialled {
		text = strings.TrimSuffix(cause, `"`)
	}
	return text, false
}

// Explain says in plain words why the call that ended with err did not reach a master.
func Explain(err error) string {
	explanation, _ := explainConnError(err)
	return explanation
}
