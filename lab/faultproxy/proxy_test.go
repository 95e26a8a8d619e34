package faultproxy

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"testing"
	"time"
)

// dialEcho connects through a proxy to a server that echoes n bytes and then closes.
func dialEcho(t *testing.T, n int, cfg Config) (net.Conn, *Proxy) {
	t.Helper()
	server, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })
	go func() {
		if conn, err := server.Accept(); err == nil {
			io.CopyN(conn, conn, int64(n))
			conn.Close()
		}
	}()
	cfg.To = server.Addr().String()
	proxy, err := Listen("127.0.0.1:0", cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(proxy.Close)
	conn, err := net.Dial("tcp", proxy.Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn, proxy
}

func TestDataArrivesIntactAndNeverEarly(t *testing.T) {
	const oneWay = 20 * time.Millisecond
	sent := make([]byte, 1<<20)
	rand.Read(sent)
	conn, _ := dialEcho(t, len(sent), Config{Delay: oneWay})
	start := time.Now()
	go conn.Write(sent)
	got, err := io.ReadAll(conn)
	if err != nil || !bytes.Equal(got, sent) {
		t.Errorf("%d of %d bytes came back before the connection closed: %v", len(got), len(sent), err)
	}
	if took := time.Since(start); took < 2*oneWay {
		t.Errorf("the round trip took %v, want at least %v", took, 2*oneWay)
	}
}

func TestFiltersDropDataOfTheirDirection(t *testing.T) {
	dropped := make(chan struct{})
	drop := func(text string) Filter {
		return func(data []byte) bool {
			if string(data) != text {
				return true
			}
			dropped <- struct{}{}
			return false
		}
	}
	conn, _ := dialEcho(t, len("reply")+len("kept"), Config{Connect: func(caller *bufio.Reader) (Filters, error) {
		_, err := caller.Peek(1)
		return Filters{Requests: drop("request"), Replies: drop("reply")}, err
	}})
	for _, text := range []string{"request", "reply"} {
		io.WriteString(conn, text)
		<-dropped
	}
	io.WriteString(conn, "kept")
	if got, err := io.ReadAll(conn); err != nil || string(got) != "kept" {
		t.Errorf("got %q, %v; want kept", got, err)
	}
}

func TestCloseInterruptsAPeek(t *testing.T) {
	peeking := make(chan struct{})
	conn, proxy := dialEcho(t, 1, Config{Connect: func(caller *bufio.Reader) (Filters, error) {
		close(peeking)
		_, err := caller.Peek(1)
		return Filters{}, err
	}})
	<-peeking
	proxy.Close()
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("got %v, want the end of the connection", err)
	}
}
