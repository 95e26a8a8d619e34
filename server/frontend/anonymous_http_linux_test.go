package frontend_test

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/taskraft/taskraft/internal/calls/tunnel"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// pathInSource matches a path in routes.yaml, or in a Go string such as the pattern of a mux.
var pathInSource = regexp.MustCompile(`(?m)(?:"(?:[A-Z]+ )?|: )(/[\w./:{}$-]*)(?:"|$)`)

// pathsInSource returns every path that the HTTP server's source mentions.
func pathsInSource(t *testing.T) []string {
	variable := regexp.MustCompile(`\{[^}]*\}`)
	paths := make(map[string]bool)
	err := filepath.WalkDir("../web", func(name string, _ fs.DirEntry, err error) error {
		isCode := strings.HasSuffix(name, ".go") && !strings.HasSuffix(name, "_test.go")
		if err != nil || (!isCode && filepath.Base(name) != "routes.yaml") {
			return err
		}
		source, err := os.ReadFile(name)
		for _, match := range pathInSource.FindAllStringSubmatch(string(source), -1) {
			path := strings.TrimSuffix(match[1], "{$}")
			paths[variable.ReplaceAllString(path, "1")] = true
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return slices.Sorted(maps.Keys(paths))
}

// openPaths asks the master which paths it serves without a credential.
func (m *lockedMaster) openPaths(t *testing.T) (open []string) {
	transport := &http.Transport{TLSClientConfig: anonymousTLSConfig()}
	defer transport.CloseIdleConnections()
	for _, path := range pathsInSource(t) {
		served := slices.ContainsFunc([]string{"GET", "POST", "PUT", "PATCH", "DELETE"}, func(method string) bool {
			resp, err := transport.RoundTrip(must(http.NewRequestWithContext(t.Context(), method, "https://"+m.Addrs.HTTP+path, nil)))
			if err != nil {
				t.Fatalf("%s %s: %v", method, path, err)
			}
			defer resp.Body.Close()
			_, _ = io.Copy(io.Discard, resp.Body) // drain the body, so that the connection is reused
			return resp.StatusCode != http.StatusUnauthorized
		})
		if served {
			open = append(open, path)
		}
	}
	for _, path := range []string{tunnel.Path, "/livez", "/ui/login"} {
		if !slices.Contains(open, path) {
			t.Fatalf("%s is not among the open paths %q: the search for paths is broken", path, open)
		}
	}
	return open
}

func requestHead(method, path string, fields ...string) string {
	lines := append([]string{method + " " + path + " HTTP/1.1", "Host: localhost"}, fields...)
	return strings.Join(lines, "\r\n") + "\r\n\r\n"
}

// openWebSocket performs a WebSocket handshake, and reports whether the master has accepted it.
func openWebSocket(conn net.Conn, path string) bool {
	writeTexts(requestHead("GET", path, "Connection: Upgrade", "Upgrade: websocket", "Sec-WebSocket-Version: 13", "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA=="))(conn)
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	return err == nil && resp.StatusCode == http.StatusSwitchingProtocols
}

// webSocketFrameHeader returns the header of a WebSocket text frame, with a zero mask.
func webSocketFrameHeader(payloadBytes int) string {
	return string(binary.BigEndian.AppendUint64([]byte{0x81, 0xff}, uint64(payloadBytes))) + "\x00\x00\x00\x00"
}

func (m *lockedMaster) httpFloods(t *testing.T) []flood {
	over := func(send func(net.Conn)) func(*testing.T) net.Conn { return overTLS(m.Addrs.HTTP, trust.HTTP, send) }
	var manyFields strings.Builder
	for i := 0; manyFields.Len() < 16<<10; i++ {
		fmt.Fprintf(&manyFields, "%x:\n", i)
	}
	// tunnelTo opens a tunnel, and waits for the master's response.
	tunnelTo := func(addr string) func(net.Conn) {
		return func(conn net.Conn) {
			if openWebSocket(conn, tunnel.Path) {
				message := fmt.Sprintf(`{"to": %q}`, addr)
				writeTexts(webSocketFrameHeader(len(message)), message)(conn)
				_, _ = conn.Read(make([]byte, 1))
			}
		}
	}
	floods := []flood{
		{"unfinished head", 4 * largeInputConns, over(writeTexts("GET / HTTP/1.1\r\n", manyFields.String()))},
		{"oversized head", largeInputConns, over(writeTexts("GET / HTTP/1.1\r\nA: ", largeInput))},
		{"idle after a rejection", smallInputConns, over(writeTexts(requestHead("GET", "/v1/queues")))},
		{"idle tunnels to gRPC", tunnelConns, over(tunnelTo(""))},
		{"idle tunnels to HTTP", tunnelConns, over(tunnelTo(m.Addrs.HTTP))},
		{"unfinished messages through a proxy's connection", 8 * largeInputConns, over(func(conn net.Conn) {
			writeTexts(requestHead("GET", "/livez", "Authorization: Bearer "+m.token))(conn)
			if resp, err := http.ReadResponse(bufio.NewReader(conn), nil); err == nil {
				_, _ = io.Copy(io.Discard, resp.Body)
			}
			if openWebSocket(conn, tunnel.Path) {
				writeTexts(webSocketFrameHeader(largeInputBytes), largeInput[:40<<10])(conn)
			}
		})},
	}
	for _, path := range m.openPaths(t) {
		length := fmt.Sprint("Content-Length: ", largeInputBytes+1)
		chunk := fmt.Sprintf("%x\r\n", largeInputBytes+1)
		// The connections rotate through the kinds of input, because a separate flood for each
		// would take too long.
		inputs := []func(net.Conn){
			writeTexts(requestHead("POST", path, "Content-Type: application/json", length), largeInput),
			writeTexts(requestHead("GET", path, "Content-Type: application/json", "Transfer-Encoding: chunked"), chunk, largeInput),
			writeTexts(requestHead("POST", path, "Content-Type: application/x-www-form-urlencoded", "Transfer-Encoding: chunked"), chunk, largeInput),
			writeTexts(strings.Repeat(requestHead("GET", path), 20)), // the responses are never read
			func(conn net.Conn) {
				if openWebSocket(conn, path) {
					writeTexts(webSocketFrameHeader(largeInputBytes+1), largeInput)(conn)
				}
			},
		}
		var turn atomic.Int64
		floods = append(floods, flood{"path " + path, len(inputs) * largeInputConns, over(func(conn net.Conn) {
			inputs[int(turn.Add(1))%len(inputs)](conn)
		})})
	}
	return floods
}
