package transport

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"time"
)

func TestHelloRoundTrip(t *testing.T) {
	long := strings.Repeat("x", maxFieldBytes)
	for _, h := range []hello{
		{KindIdentify, "", "", "", "b", ""},
		{KindRaft, "c", "n1/a", "n2/b", "boot", "127.0.0.1:7401"},
		{KindWatch, long, long, long, long, long},
	} {
		var b bytes.Buffer
		if err := h.write(&b); err != nil {
			t.Fatal(err)
		}
		b.WriteString("rest")
		got, err := readHello(&b)
		if err != nil || got != h {
			t.Errorf("read %+v, %v; want %+v", got, err, h)
		}
		if b.String() != "rest" {
			t.Errorf("read past the frame: %q left", b.String())
		}
	}
	if err := (hello{cluster: long + "x"}).write(io.Discard); err == nil {
		t.Error("wrote a field of 256 bytes")
	}
}

// Input that is not a hello is rejected without waiting for more bytes.
func TestHelloGarbage(t *testing.T) {
	for name, in := range map[string]string{
		"http":         "GET / HTTP/1.1\r\nHost: x\r\n\r\n",
		"too long":     handshakeMagic + "\x01\x01\xff\xff",
		"no fields":    handshakeMagic + "\x01\x01\x00\x00",
		"short field":  handshakeMagic + "\x01\x01\x00\x02\x05a",
		"trailing":     handshakeMagic + "\x01\x01\x00\x07\x00\x00\x00\x01b\x00z",
		"kind 0":       handshakeMagic + "\x01\x00\x00\x06\x00\x00\x00\x01b\x00",
		"kind 9":       handshakeMagic + "\x01\x09\x00\x06\x00\x00\x00\x01b\x00",
		"without boot": handshakeMagic + "\x01\x01\x00\x05\x00\x00\x00\x00\x00",
	} {
		if _, err := readHello(strings.NewReader(in)); !errors.Is(err, errNotHandshake) {
			t.Errorf("%s: %v, want errNotHandshake", name, err)
		}
	}
	var other versionError
	if _, err := readHello(strings.NewReader(handshakeMagic + "\x07\x01\x00\x02zz")); !errors.As(err, &other) || other.peerVersion != 7 {
		t.Errorf("version 7: %v", err)
	}
}

func FuzzHello(f *testing.F) {
	var b bytes.Buffer
	_ = hello{KindRaft, "c", "n1/a", "n2/b", "boot", "127.0.0.1:7401"}.write(&b)
	f.Add(b.Bytes())
	f.Add([]byte(handshakeMagic + "\x01\x01\x00\x06\x00\x00\x00\x01b\x00"))
	f.Add([]byte(handshakeMagic + "\x01\x01\x00\x02\xffa"))
	f.Fuzz(func(t *testing.T, in []byte) {
		if h, err := readHello(bytes.NewReader(in)); err == nil {
			var out bytes.Buffer
			if err := h.write(&out); err != nil || !bytes.HasPrefix(in, out.Bytes()) {
				t.Errorf("%x read as %+v, written as %x, %v", in, h, out.Bytes(), err)
			}
		}
		_, _ = readHelloReply(bytes.NewReader(in))
	})
}

func FuzzFrame(f *testing.F) {
	for _, fr := range []frame{
		{kind: frameCall, callNumber: 7, timeout: time.Second, method: "echo", body: []byte(`{"S":"x"}`)},
		{kind: frameReply, callNumber: 1 << 60, body: []byte(`{}`)},
		{kind: frameError, body: []byte("no")},
	} {
		b, err := fr.encode()
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Add([]byte("\x00\x00\x00\x0a\x01\x00\x00\x00\x00\x00\x00\x00\x00\xff"))
	f.Fuzz(func(t *testing.T, in []byte) {
		fr, err := readCallFrame(bufio.NewReader(bytes.NewReader(in)))
		if err != nil {
			return
		}
		if fr.timeout > 1<<31*time.Millisecond {
			return // encode caps such a timeout, which no caller sends
		}
		out, err := fr.encode()
		if err != nil || !bytes.HasPrefix(in, out) {
			t.Errorf("%x read as %+v, written as %x, %v", in, fr, out, err)
		}
	})
}
