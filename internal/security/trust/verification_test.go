package trust

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

// issueTestCert signs a template with the issuer's key, or with its own key if issuer is nil. The
// certificate is valid now, unless the template has dates.
func issueTestCert(t *testing.T, template x509.Certificate, issuer *tls.Certificate) *tls.Certificate {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	if template.NotAfter.IsZero() {
		template.NotAfter = time.Now().Add(time.Hour)
	}
	if issuer == nil {
		issuer = &tls.Certificate{Leaf: &template, PrivateKey: key}
	}
	der, err := x509.CreateCertificate(rand.Reader, &template, issuer.Leaf, key.Public(), issuer.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}
}

func caTemplate(name string) x509.Certificate {
	return x509.Certificate{Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true}
}

func encodeCert(c *tls.Certificate) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Leaf.Raw}))
}

// verifyByName connects to a server that presents cert, and verifies it as tasks.example.
func verifyByName(t *testing.T, creds *Credentials, cert *tls.Certificate) error {
	t.Helper()
	cfg := &tls.Config{Certificates: []tls.Certificate{*cert}, NextProtos: []string{string(GRPC)}}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	defer l.Close()
	wg.Go(func() {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		_ = tls.Server(conn, cfg).Handshake() // the client reports the failure
	})
	raw, err := dialTo(l.Addr().String())(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()
	_, err = creds.SecureBy(t.Context(), ByName, GRPC, "tasks.example:443", raw)
	return err
}

func TestByNameRejectsInvalidCertificates(t *testing.T) {
	root := issueTestCert(t, caTemplate("root"), nil)
	intermediate := issueTestCert(t, caTemplate("intermediate"), root)
	otherRoot := issueTestCert(t, caTemplate("other root"), nil)
	caFile := writeTestFile(t, filepath.Join(t.TempDir(), "ca"), encodeCert(root), 0o644)
	creds, err := FromJWT(someJWT, caFile)
	if err != nil {
		t.Fatal(err)
	}

	valid := x509.Certificate{DNSNames: []string{"tasks.example"}}
	fullChain := issueTestCert(t, valid, intermediate)
	fullChain.Certificate = append(fullChain.Certificate, intermediate.Leaf.Raw)
	if err := verifyByName(t, creds, fullChain); err != nil {
		t.Fatalf("a valid chain: %v", err)
	}

	expired := valid
	expired.NotAfter = time.Now().Add(-time.Hour)
	premature := valid
	premature.NotBefore = time.Now().Add(30 * time.Minute)
	withoutSAN := x509.Certificate{Subject: pkix.Name{CommonName: "tasks.example"}}
	for _, tt := range []struct {
		name string
		cert *tls.Certificate
		want string
	}{
		{"another CA", issueTestCert(t, valid, otherRoot), "unknown authority"},
		{"self-signed", issueTestCert(t, valid, nil), "unknown authority"},
		{"missing intermediate", issueTestCert(t, valid, intermediate), "unknown authority"},
		{"no subject alternative name", issueTestCert(t, withoutSAN, root), "Common Name"},
		{"expired", issueTestCert(t, expired, root), "is after"},
		{"not yet valid", issueTestCert(t, premature, root), "is before"},
	} {
		err := verifyByName(t, creds, tt.cert)
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: got %v, want %q in it", tt.name, err, tt.want)
		}
	}
}

func TestCAFileWithoutCertificatesIsRejected(t *testing.T) {
	for name, text := range map[string]string{
		"empty":         "",
		"no PEM":        "<html>Not Found</html>\n",
		"junk in block": "-----BEGIN CERTIFICATE-----\nanVuaw==\n-----END CERTIFICATE-----\n",
	} {
		caFile := writeTestFile(t, filepath.Join(t.TempDir(), "ca"), text, 0o644)
		_, err := FromJWT(someJWT, caFile)
		if !errors.Is(err, ErrNoCA) || !strings.Contains(err.Error(), caFile) {
			t.Errorf("%s, with a JWT: got %v, want ErrNoCA with the file's name", name, err)
		}
		_, err = StandardTLSConfig(caFile)
		if err == nil || !strings.Contains(err.Error(), caFile+" has no certificate") {
			t.Errorf("%s, for ordinary TLS: got %v, want an error with the file's name", name, err)
		}
	}
}

// The size limit of a token file does not apply to the CA file, which may be a large bundle.
func TestLargeCAFileIsReadToItsEnd(t *testing.T) {
	key := newTestKey(t)
	otherCA := encodeCert(issueTestCert(t, caTemplate("other"), nil))
	bundle := strings.Repeat(otherCA, 10_000) + string(key.Certificate())
	creds, err := FromJWT(someJWT, writeTestFile(t, filepath.Join(t.TempDir(), "ca"), bundle, 0o644))
	if err != nil {
		t.Fatal(err)
	}
	if !creds.Trusts(key.Pin()) {
		t.Error("the last certificate is not trusted")
	}
}
