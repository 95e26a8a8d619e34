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
)

// Public is a certificate of the operator's, which a master shows to callers who do not name its
// cluster, such as browsers. It lies in two files of PEM that somebody else renews.
type Public struct {
	certFile string
	key      *secretFile
	read     look // at first

	mu     sync.Mutex
	shown  *tls.Certificate
	broken bool
}

// ReadPublicCert reads a certificate with those that lead to its CA, and its private key.
func ReadPublicCert(certFile, keyFile string) (*Public, error) {
	p := &Public{certFile: certFile, key: &secretFile{path: keyFile, what: "private key"}}
	p.read = p.look()
	var err error
	p.shown, err = p.parse(p.read)
	return p, err
}

// maxChain bounds a file of certificates, in bytes.
const maxChain = 1 << 20

// pairEnd is between both files in a look: no PEM has it.
const pairEnd = "\x00"

// look reads both files.
func (p *Public) look() look {
	f, err := os.Open(p.certFile)
	if err != nil {
		return look{err: err.Error()}
	}
	defer f.Close()
	chain, err := io.ReadAll(io.LimitReader(f, maxChain))
	if err != nil {
		return look{err: err.Error()}
	}
	key := p.key.look()
	if key.err != "" {
		return key
	}
	return look{text: string(chain) + pairEnd + key.text}
}

func (p *Public) parse(l look) (*tls.Certificate, error) {
	if l.err != "" {
		return nil, errors.New(l.err)
	}
	chain, key, _ := strings.Cut(l.text, pairEnd)
	c, err := tls.X509KeyPair([]byte(chain), []byte(key))
	if err != nil {
		return nil, fmt.Errorf("%s with %s: %w", p.certFile, p.key.path, err)
	}
	return &c, nil
}

// follow reads the files anew until ctx ends. A pair that is no use leaves the one before.
func (p *Public) follow(ctx context.Context, log *slog.Logger) {
	if p == nil {
		return
	}
	follow(ctx, nil, p.read, p.look, func(now look) {
		c, err := p.parse(now)
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.broken = err != nil; p.broken {
			log.Error("cannot reload the TLS certificate: keeping the previous one", slog.Any("err", err))
			return
		}
		p.shown = c
		log.Info("reloaded the TLS certificate", slog.Time("expires", c.Leaf.NotAfter))
	})
}

// IsBroken reports whether the files have no pair that can be used, and an older one is shown.
func (p *Public) IsBroken() bool {
	if p == nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.broken
}

// expiringWithin is how long before its end a certificate should have been renewed, if it lasts for
// weeks; one that lasts for days should have been in the last third of its life.
const expiringWithin = 7 * 24 * time.Hour

// IsExpiring reports whether the certificate that is shown ends soon, or has ended.
func (p *Public) IsExpiring() bool {
	if p == nil {
		return false
	}
	leaf := p.certificate().Leaf
	return time.Until(leaf.NotAfter) < min(expiringWithin, leaf.NotAfter.Sub(leaf.NotBefore)/3)
}

func (p *Public) certificate() *tls.Certificate {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.shown
}
