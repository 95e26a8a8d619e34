package post

import (
	"encoding/base64"
	"net/http"
	"net/url"
	"testing"
	"time"

	"golang.org/x/net/http/httpproxy"
)

// The signature matches the test vector that the Standard Webhooks libraries use.
func TestSignature(t *testing.T) {
	key, err := base64.StdEncoding.DecodeString("MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw")
	if err != nil {
		t.Fatal(err)
	}
	h := http.Header{}
	sign(h, [][]byte{key, key}, "msg_p5jXN8AQM9LWM0D4loKWxJek", time.Unix(1614265330, 0), []byte(`{"test": 2432232314}`))
	const one = "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="
	if got := h.Get("Webhook-Signature"); got != one+" "+one || h.Get("Webhook-Timestamp") != "1614265330" {
		t.Errorf("signed as %v", h)
	}
}

// Only https goes through a proxy: a proxy for plain http would read the payload and could answer.
func TestProxy(t *testing.T) {
	of := httpsOnlyProxy(&httpproxy.Config{HTTPProxy: "http://127.0.0.1:1", HTTPSProxy: "http://127.0.0.1:2", NoProxy: "near.example"})
	for target, want := range map[string]string{
		"http://far.example/": "", "https://far.example/": "127.0.0.1:2", "https://near.example/": "", "https://127.0.0.1/": "",
	} {
		u, err := url.Parse(target)
		if err != nil {
			t.Fatal(err)
		}
		through, err := of(&http.Request{URL: u})
		if err != nil || (through == nil) != (want == "") || (through != nil && through.Host != want) {
			t.Errorf("%s goes through %v (%v), want %q", target, through, err, want)
		}
	}
}
