package trust

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"log/slog"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// writeCertPair writes a certificate for a host name, and its key, in the form in which a public CA
// provides them.
func writeCertPair(t *testing.T, certFile, keyFile, name string, end time.Time) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, DNSNames: []string{name}, NotAfter: end}
	der, err := x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	for path, block := range map[string]*pem.Block{certFile: {Type: "CERTIFICATE", Bytes: der}, keyFile: {Type: "PRIVATE KEY", Bytes: private}} {
		if err := os.WriteFile(path, pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// newCertPair writes a certificate and its key to a new directory, and returns their paths.
func newCertPair(t *testing.T, name string, end time.Time) (certFile, keyFile string) {
	t.Helper()
	dir := t.TempDir()
	certFile = filepath.Join(dir, "tls.crt")
	keyFile = filepath.Join(dir, "tls.key")
	writeCertPair(t, certFile, keyFile, name, end)
	return certFile, keyFile
}

func mustReadPublicCert(t *testing.T, certFile, keyFile string) *Public {
	t.Helper()
	p, err := ReadPublicCert(certFile, keyFile)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// A client that requests the cluster's name gets the cluster's certificate. All other clients get
// the operator's.
func TestServerNameSelectsCertificate(t *testing.T) {
	k := newTestKey(t)
	g := NewNegotiator(newTestCreds(t, Master, k), false)
	certFile, keyFile := newCertPair(t, "tasks.example", time.Now().Add(time.Hour))
	g.SetPublicCert(mustReadPublicCert(t, certFile, keyFile))
	g.SetTokenLookup(func(Pin) bool { return true })
	for _, service := range []Service{GRPC, HTTP} {
		addr := startEchoServer(t, g, service)
		for _, c := range []struct{ server, want string }{
			{"", "tasks.example"}, {"tasks.example", "tasks.example"}, {"elsewhere.example", "tasks.example"}, {k.Pin().String() + serverNameSuffix, "n1"},
		} {
			conn, err := tls.Dial("tcp", addr, &tls.Config{InsecureSkipVerify: true, ServerName: c.server, NextProtos: []string{string(service)}})
			if err != nil {
				t.Fatal(err)
			}
			if got := conn.ConnectionState().PeerCertificates[0].Subject.CommonName; got != c.want {
				t.Errorf("%s: who asks for %q is shown %q, want %q", service, c.server, got, c.want)
			}
			conn.Close()
		}
		for name, p := range map[string]*Credentials{"a master": newTestCreds(t, Master, k), "a token's holder": newTokenCreds(t, newTestToken(t, k))} {
			raw, err := dialTo(addr)(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if got, err := sendHelloAndClose(p.Secure(t.Context(), service, raw)); got != "hello\n" {
				t.Errorf("%s: %s gets %q, %v", service, name, got, err)
			}
		}
	}
}

func TestHasCertFor(t *testing.T) {
	k := newTestKey(t)
	g := NewNegotiator(newTestCreds(t, Master, k), false)
	certFile, keyFile := newCertPair(t, "tasks.example", time.Now().Add(time.Hour))
	service := map[string]bool{k.Pin().String() + serverNameSuffix: true, "tasks.example": false, "elsewhere.example": false, newTestKey(t).Pin().String() + serverNameSuffix: false}
	for range 2 {
		for host, want := range service {
			if got := g.HasCertFor(host); got != want {
				t.Errorf("%s: got %v, want %v", host, got, want)
			}
		}
		g.SetPublicCert(mustReadPublicCert(t, certFile, keyFile))
		service["tasks.example"] = true
	}
}

// A certificate that is valid for only a few days does not count as expiring from its first day.
func TestIsExpiring(t *testing.T) {
	const day = 24 * time.Hour
	for _, tt := range []struct {
		lasts, left time.Duration
		want        bool
	}{
		{90 * day, 8 * day, false}, {90 * day, 6 * day, true}, {6 * day, 6 * day, false}, {6 * day, 3 * day, false}, {6 * day, day, true}, {6 * day, -day, true},
	} {
		end := time.Now().Add(tt.left)
		p := &Public{current: &tls.Certificate{Leaf: &x509.Certificate{NotBefore: end.Add(-tt.lasts), NotAfter: end}}}
		if got := p.IsExpiring(); got != tt.want {
			t.Errorf("%v left of %v: got %v", tt.left, tt.lasts, got)
		}
	}
}

func TestInvalidCertPairsAreRejected(t *testing.T) {
	later := time.Now().Add(time.Hour)
	cert, key := newCertPair(t, "tasks.example", later)
	otherCert, otherKey := newCertPair(t, "other.example", later)
	open := filepath.Join(t.TempDir(), "open.key")
	text, err := os.ReadFile(key)
	if err != nil {
		t.Fatal(err)
	}
	if err := writeWithMode(open, text, 0o644); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ name, cert, key, want string }{
		{"another key", cert, otherKey, "private key does not match public key"},
		{"another certificate", otherCert, key, "private key does not match public key"},
		{"swapped", key, cert, "tls.key with "},
		{"no certificate", cert + ".none", key, "no such file"},
		{"no key", cert, key + ".none", "no such file"},
		{"a directory", t.TempDir(), key, "is a directory"},
		{"a key for every user", cert, open, "all users can read the private key"},
	} {
		if _, err := ReadPublicCert(c.cert, c.key); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
	}
}

// The error for a file in another format names the file.
func TestCertFilesMustBeUnencryptedPEM(t *testing.T) {
	certFile, keyFile := newCertPair(t, "tasks.example", time.Now().Add(time.Hour))
	pair := mustReadPublicCert(t, certFile, keyFile).certificate()
	keyDER, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	write := func(text string) string {
		return writeTestFile(t, filepath.Join(t.TempDir(), "file"), text, 0o600)
	}
	writePEM := func(blockType string, headers map[string]string) string {
		block := &pem.Block{Type: blockType, Headers: headers, Bytes: []byte("opaque bytes")}
		return write(string(pem.EncodeToMemory(block)))
	}
	legacyHeaders := map[string]string{"Proc-Type": "4,ENCRYPTED", "DEK-Info": "AES-256-CBC,00"}
	for _, tt := range []struct{ name, cert, key, want string }{
		{"empty certificate", write(""), keyFile, "PEM data in certificate"},
		{"empty key", certFile, write(""), "PEM data in key"},
		{"DER certificate", write(string(pair.Leaf.Raw)), keyFile, "PEM data in certificate"},
		{"DER key", certFile, write(string(keyDER)), "PEM data in key"},
		{"junk in the certificate", writePEM("CERTIFICATE", nil), keyFile, "malformed certificate"},
		{"junk in the key", certFile, writePEM("PRIVATE KEY", nil), "failed to parse private key"},
		{"encrypted PKCS #8 key", certFile, writePEM("ENCRYPTED PRIVATE KEY", nil), "key is encrypted"},
		{"encrypted SEC 1 key", certFile, writePEM("EC PRIVATE KEY", legacyHeaders), "key is encrypted"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			_, err := ReadPublicCert(tt.cert, tt.key)
			for _, want := range []string{tt.want, tt.key} {
				if err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("got %v, want %q in it", err, want)
				}
			}
		})
	}
}

// A new pair takes effect promptly. An invalid or half-written pair leaves the old one in use.
func TestPublicCertificateIsReloaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cert, key := newCertPair(t, "old.example", time.Now().Add(30*24*time.Hour))
		p, log := mustReadPublicCert(t, cert, key), new(logBuffer)
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			p.watchFiles(ctx, slog.New(slog.NewTextHandler(log, nil)))
		}()
		defer func() { stop(); <-done }()
		want := func(when, name string, broken, expiring bool) {
			t.Helper()
			time.Sleep(pollInterval + 2*settleDelay)
			synctest.Wait()
			if got := p.certificate().Leaf.Subject.CommonName; got != name || p.IsBroken() != broken || p.IsExpiring() != expiring {
				t.Errorf("%s: %s is shown, broken %v, expiring %v; want %s, %v, %v", when, got, p.IsBroken(), p.IsExpiring(), name, broken, expiring)
			}
		}
		want("at first", "old.example", false, false)
		oldKey, err := os.ReadFile(key)
		if err != nil {
			t.Fatal(err)
		}
		writeCertPair(t, cert, key, "new.example", time.Now().Add(30*24*time.Hour))
		newKey, err := os.ReadFile(key)
		if err != nil {
			t.Fatal(err)
		}
		write := func(text []byte) {
			if err := os.WriteFile(key, text, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		write(oldKey)
		want("with a new certificate and the old key", "old.example", true, false)
		write(newKey)
		want("with both", "new.example", false, false)
		if err := os.Remove(cert); err != nil {
			t.Fatal(err)
		}
		want("without a file", "new.example", true, false)
		log.take()
		want("later", "new.example", true, false)
		if text := log.take(); text != "" {
			t.Errorf("what was logged is logged again: %s", text)
		}
		writeCertPair(t, cert, key, "short.example", time.Now().Add(expiryWarningPeriod+time.Hour))
		want("mended", "short.example", false, false)
		time.Sleep(time.Hour)
		want("a week before the end", "short.example", false, true)
		time.Sleep(expiryWarningPeriod)
		want("after the end", "short.example", false, true)
	})
}

func TestNoPublicCertificate(t *testing.T) {
	for _, g := range []*Negotiator{nil, NewNegotiator(newTestCreds(t, Master, newTestKey(t)), false)} {
		if g.Public().IsBroken() || g.Public().IsExpiring() {
			t.Error("there is an alarm without a certificate")
		}
	}
}
