package trust

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/taskraft/taskraft/internal/input/textfile"
)

// Public is a certificate from the operator, which a master presents to clients that do not request
// the cluster's own, such as browsers. It is stored in two PEM files, which an external process
// renews.
type Public struct {
	certFile string
	key      *secretFile
	initial  fileContent // the content at startup

	mu           sync.Mutex
	current      *tls.Certificate
	reloadFailed bool
}

// ReadPublicCert reads a certificate chain and its private key.
func ReadPublicCert(certFile, keyFile string) (*Public, error) {
	p := &Public{certFile: certFile, key: &secretFile{path: keyFile, kind: "private key"}}
	p.initial = p.poll()
	var err error
	p.current, err = p.parse(p.initial)
	return p, err
}

// maxChainBytes limits the size of the certificate file.
const maxChainBytes = 1 << 20

// fileSeparator separates two files in one fileContent. PEM never contains it.
const fileSeparator = "\x00"

// poll reads the certificate file and the private key file, and returns their joined content.
func (p *Public) poll() fileContent {
	f, err := os.Open(p.certFile)
	if err != nil {
		return fileContent{err: err.Error()}
	}
	defer f.Close()
	chain, err := io.ReadAll(io.LimitReader(f, maxChainBytes))
	if err != nil {
		return fileContent{err: err.Error()}
	}
	key := p.key.poll()
	if strings.Contains(key.err, textfile.ErrEncoding.Error()) {
		key.err = "no PEM data in key file " + p.key.path + ": convert a DER key with openssl pkey -inform DER"
	}
	if key.err != "" {
		return key
	}
	return fileContent{text: string(chain) + fileSeparator + key.text}
}

func (p *Public) parse(content fileContent) (*tls.Certificate, error) {
	if content.err != "" {
		return nil, errors.New(content.err)
	}
	chain, key, _ := strings.Cut(content.text, fileSeparator)
	c, err := tls.X509KeyPair([]byte(chain), []byte(key))
	if err != nil && isEncryptedPEM(key) {
		err = errors.New("the private key is encrypted: remove its passphrase with openssl pkey")
	}
	if err != nil {
		return nil, fmt.Errorf("%s with %s: %w", p.certFile, p.key.path, err)
	}
	return &c, nil
}

// isEncryptedPEM reports whether text has a private key that needs a passphrase, in the format of
// PKCS #8 or of RFC 1421.
func isEncryptedPEM(text string) bool {
	return strings.Contains(text, "BEGIN ENCRYPTED PRIVATE KEY") || strings.Contains(text, "Proc-Type: 4,ENCRYPTED")
}

// watchFiles reloads the certificate when its files change, until ctx is done. If the new files are
// invalid, it keeps the previous certificate.
func (p *Public) watchFiles(ctx context.Context, log *slog.Logger) {
	if p == nil {
		return
	}
	pollForChanges(ctx, nil, p.initial, p.poll, func(content fileContent) {
		c, err := p.parse(content)
		p.mu.Lock()
		defer p.mu.Unlock()
		p.reloadFailed = err != nil
		if p.reloadFailed {
			log.Error("cannot reload the TLS certificate: keeping the previous one", slog.Any("err", err))
			return
		}
		p.current = c
		log.Info("reloaded the TLS certificate", slog.Time("expires", c.Leaf.NotAfter))
	})
}

// IsBroken reports whether the files are invalid, so that an older certificate is being served.
func (p *Public) IsBroken() bool {
	if p == nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.reloadFailed
}

// expiryWarningPeriod is how long before its expiry a certificate should have been renewed. For a
// short-lived certificate, a third of its lifetime applies instead.
const expiryWarningPeriod = 7 * 24 * time.Hour

// IsExpiring reports whether the served certificate expires soon, or has expired.
func (p *Public) IsExpiring() bool {
	if p == nil {
		return false
	}
	leaf := p.certificate().Leaf
	return time.Until(leaf.NotAfter) < min(expiryWarningPeriod, leaf.NotAfter.Sub(leaf.NotBefore)/3)
}

func (p *Public) certificate() *tls.Certificate {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.current
}
