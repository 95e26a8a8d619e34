package frontend_test

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// linkedMethods returns the methods of all gRPC services that are linked into the master.
func linkedMethods() (methods []string) {
	for file := range protoregistry.GlobalFiles.RangeFiles {
		for i := range file.Services().Len() {
			methods = append(methods, serviceMethods(file.Services().Get(i))...)
		}
	}
	slices.Sort(methods)
	return methods
}

func serviceMethods(service protoreflect.ServiceDescriptor) (methods []string) {
	for i := range service.Methods().Len() {
		methods = append(methods, "/"+string(service.FullName())+"/"+string(service.Methods().Get(i).Name()))
	}
	return methods
}

// frameClient is a gRPC client that can leave messages unfinished, and responses unread.
type frameClient struct {
	*http2.Framer
	streamID uint32 // the stream of the latest call
}

func newFrameClient(conn net.Conn, settings ...http2.Setting) *frameClient {
	_, _ = io.WriteString(conn, http2.ClientPreface)
	c := &frameClient{Framer: http2.NewFramer(conn, conn)}
	_ = c.WriteSettings(settings...)
	return c
}

// startCall sends the headers of a new call. fields has additional headers, as alternating names
// and values.
func (c *frameClient) startCall(method string, fields ...string) {
	c.streamID = (c.streamID + 1) | 1
	var block bytes.Buffer
	encoder := hpack.NewEncoder(&block)
	always := []string{":method", "POST", ":scheme", "https", ":authority", "master", ":path", method, "content-type", "application/grpc"}
	for field := range slices.Chunk(append(always, fields...), 2) {
		_ = encoder.WriteField(hpack.HeaderField{Name: field[0], Value: field[1], Sensitive: true})
	}
	_ = c.WriteHeaders(http2.HeadersFrameParam{StreamID: c.streamID, BlockFragment: block.Bytes(), EndHeaders: true})
}

// sendEmpty sends an empty request on the latest call, and half-closes its stream.
func (c *frameClient) sendEmpty() { _ = c.WriteData(c.streamID, true, make([]byte, 5)) }

// sendUnfinished sends a message of the latest call, except for its last byte.
func (c *frameClient) sendUnfinished(messageBytes int) {
	_ = c.WriteData(c.streamID, false, binary.BigEndian.AppendUint32([]byte{0}, uint32(messageBytes)))
	for part := range slices.Chunk([]byte(largeInput[:messageBytes-1]), 16<<10) {
		_ = c.WriteData(c.streamID, false, part)
	}
}

// await reads frames until one matches. It returns false if the connection closes first.
func (c *frameClient) await(matches func(http2.Frame) bool) bool {
	for {
		frame, err := c.ReadFrame()
		if err != nil || matches(frame) {
			return err == nil
		}
	}
}

// ping returns when the master has read all earlier frames, and reports whether the connection is open.
func (c *frameClient) ping() bool {
	_ = c.WritePing(false, [8]byte{})
	return c.await(func(f http2.Frame) bool { return f.Header().Type == http2.FramePing })
}

func isTrailers(f http2.Frame) bool {
	headers, ok := f.(*http2.HeadersFrame)
	return ok && headers.StreamEnded()
}

func (m *lockedMaster) grpcFloods(t *testing.T) []flood {
	over := func(send func(net.Conn)) func(*testing.T) net.Conn { return overTLS(m.Addrs.GRPC, trust.GRPC, send) }
	// overProxy sends anonymous calls on a connection that has authenticated, and must stay open.
	overProxy := func(send func(*frameClient)) func(*testing.T) net.Conn {
		return func(t *testing.T) net.Conn {
			return over(func(conn net.Conn) {
				_ = conn.SetDeadline(time.Time{})
				c := newFrameClient(conn)
				c.startCall(taskraftv1.TokenService_WhoAmI_FullMethodName, "authorization", "Bearer "+m.token)
				c.sendEmpty()
				c.await(isTrailers)
				send(c)
				if !c.ping() {
					t.Error("the master has closed a connection with authenticated calls")
				}
			})(t)
		}
	}
	floods := []flood{
		{"idle", smallInputConns, over(func(conn net.Conn) { newFrameClient(conn).ping() })},
		// A timer that outlives its call would keep the connection's buffers after the eviction.
		{"rejected calls with distant deadlines", smallInputConns, over(func(conn net.Conn) {
			c := newFrameClient(conn)
			c.startCall(taskraftv1.TaskService_SubmitTask_FullMethodName, "grpc-timeout", "24H")
			c.sendUnfinished(128 << 10)
			c.await(isTrailers)
		})},
	}
	for _, method := range m.openMethods(t) {
		manyCalls := func(c *frameClient) {
			for range 2000 {
				c.startCall(method)
			}
		}
		largeMessages := func(c *frameClient) {
			for range largeInputConns {
				c.startCall(method)
				c.sendUnfinished(largeInputBytes)
			}
		}
		direct := func(send func(*frameClient), settings ...http2.Setting) func(*testing.T) net.Conn {
			return over(func(conn net.Conn) {
				c := newFrameClient(conn, settings...)
				send(c)
				c.ping()
			})
		}
		floods = append(floods,
			flood{method + " without messages", 1, direct(manyCalls)},
			flood{method + " without messages through a proxy", 1, overProxy(manyCalls)},
			flood{method + " with unfinished messages", 1, direct(largeMessages)},
			flood{method + " with unfinished messages through a proxy", 1, overProxy(largeMessages)},
			flood{method + " with a closed window", 1, direct(func(c *frameClient) {
				for range 5000 {
					c.startCall(method)
					c.sendEmpty()
				}
			}, http2.Setting{ID: http2.SettingInitialWindowSize, Val: 0})},
		)
	}
	return floods
}

// openMethods asks the master which methods read a request without a credential. Such a method rejects
// an oversized message for its size. Every other method rejects the call before that.
func (m *lockedMaster) openMethods(t *testing.T) (open []string) {
	c := newFrameClient(tls.Client(dial(t, m.Addrs.GRPC), anonymousTLSConfig(string(trust.GRPC))))
	c.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	for _, method := range linkedMethods() {
		// With a deadline and without one, the master rejects a call in different places.
		for _, fields := range [][]string{nil, {"grpc-timeout", "24H"}} {
			c.startCall(method, fields...)
			_ = c.WriteData(c.streamID, true, []byte{0, 0x7f, 0, 0, 0})
			var trailers *http2.MetaHeadersFrame
			answered := c.await(func(f http2.Frame) bool {
				trailers, _ = f.(*http2.MetaHeadersFrame)
				return trailers != nil && trailers.StreamEnded()
			})
			if !answered {
				t.Fatalf("%s: the master has closed the connection", method)
			}
			rejected := slices.ContainsFunc(trailers.Fields, func(f hpack.HeaderField) bool {
				return f.Name == "grpc-status" && (f.Value == "12" || f.Value == "16") // UNIMPLEMENTED, UNAUTHENTICATED
			})
			if !rejected {
				open = append(open, method)
			}
		}
	}
	if !slices.Contains(open, healthpb.Health_Check_FullMethodName) {
		t.Fatalf("the health check is not among the open methods %q: the search for methods is broken", open)
	}
	return slices.Compact(open)
}
