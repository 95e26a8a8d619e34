package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// tlsMode is how strictly a connection uses TLS. A higher mode includes the lower ones.
type tlsMode int

const (
	tlsUnset tlsMode = iota
	tlsDisable
	tlsAllow
	tlsPrefer
	tlsRequire
	tlsVerifyCA
	tlsVerifyFull
)

// String returns the mode as PostgreSQL's sslmode.
func (m tlsMode) String() string {
	return [...]string{"", "disable", "allow", "prefer", "require", "verify-ca", "verify-full"}[m]
}

// tlsModes maps each parameter that selects a mode, and then its value, to that mode. Both keys are
// normalized.
var tlsModes = map[string]map[string]tlsMode{
	"sslmode": { // libpq, MySQL's clients, Rails and node-postgres
		"disable": tlsDisable, "disabled": tlsDisable, "allow": tlsAllow, "prefer": tlsPrefer, "preferred": tlsPrefer,
		"require": tlsRequire, "required": tlsRequire, "noverify": tlsRequire,
		"verifyca": tlsVerifyCA, "verifyfull": tlsVerifyFull, "verifyidentity": tlsVerifyFull,
	},
	"sslaccept": {"strict": tlsVerifyFull, "acceptinvalidcerts": tlsUnset}, // Prisma
	"ssl": {
		"true": tlsRequire, "1": tlsRequire, "false": tlsDisable, "0": tlsDisable,
		`{"rejectunauthorized":true}`: tlsVerifyFull, `{"rejectunauthorized":false}`: tlsRequire, // mysql2 for Node.js
	},
	"sslverifyservercert": boolToTLSMode(tlsVerifyFull, tlsUnset), // MariaDB
	"sslverify":           boolToTLSMode(tlsVerifyFull, tlsUnset), // Rails
	"sslverifycert":       boolToTLSMode(tlsVerifyCA, tlsUnset),   // this and the next three are for SQLAlchemy's MySQL drivers
	"sslverifyidentity":   boolToTLSMode(tlsVerifyFull, tlsUnset),
	"sslcheckhostname":    boolToTLSMode(tlsVerifyFull, tlsRequire),
	"ssldisabled":         boolToTLSMode(tlsDisable, tlsUnset),
	"tls": { // Go's MySQL driver
		"true": tlsVerifyFull, "1": tlsVerifyFull, "false": tlsDisable, "0": tlsDisable, "skipverify": tlsRequire, "preferred": tlsPrefer,
	},
}

// boolToTLSMode returns the modes for the values of a boolean parameter.
func boolToTLSMode(on, off tlsMode) map[string]tlsMode {
	return map[string]tlsMode{"true": on, "1": on, "false": off, "0": off}
}

// tlsOptions holds the TLS parameters of a URL, whichever framework's spelling it uses.
type tlsOptions struct {
	mode          tlsMode
	ca, cert, key string // the paths of the CA certificate, the client certificate and the client's key
}

// takeTLS removes and parses the TLS parameters. If they specify several modes, the strictest
// applies. A client certificate implies TLS, and a CA implies verification, unless the URL turns
// them off.
func (p parameters) takeTLS() (o tlsOptions, err error) {
	anyCertificate := normalizeName(p["sslaccept"].value) == "acceptinvalidcerts"
	var disabledBy, enabledBy string
	for _, key := range slices.Sorted(maps.Keys(tlsModes)) {
		param, ok := p[key]
		delete(p, key)
		if !ok {
			continue
		}
		mode, ok := tlsModes[key][normalizeName(strings.ReplaceAll(param.value, " ", ""))]
		switch {
		case !ok:
			return o, fmt.Errorf("%s: got %q, which is not a TLS mode: use sslmode=disable, prefer, require, verify-ca or verify-full", param.name, param.value)
		case mode == tlsDisable:
			disabledBy = param.name
		case mode >= tlsRequire:
			enabledBy = param.name
		}
		o.mode = max(o.mode, mode)
	}
	if disabledBy != "" && enabledBy != "" {
		return o, fmt.Errorf("the parameter %s requires TLS, but %s turns it off", enabledBy, disabledBy)
	}
	o.ca = p.take("sslrootcert", "sslca")
	o.cert = p.take("sslcert")
	o.key = p.take("sslkey")
	if o.ca == "" && o.key == "" { // in Prisma, sslcert is the server's CA
		o.ca, o.cert = o.cert, ""
		if _, err := os.Stat(o.ca); err != nil && filepath.IsLocal(o.ca) { // Prisma's paths are relative to its own directory
			o.ca = filepath.Join("prisma", o.ca)
		}
	}
	switch {
	case o.mode == tlsDisable:
		return tlsOptions{mode: tlsDisable}, nil
	case (o.cert == "") != (o.key == ""):
		return o, errors.New("a client certificate needs both sslcert and sslkey")
	case o.ca != "" && anyCertificate && o.mode < tlsVerifyCA:
		o.mode, o.ca = tlsRequire, ""
	case strings.EqualFold(o.ca, "system"): // as in libpq: a public CA signs for anyone, so the host name must match
		o.mode = tlsVerifyFull
	case o.ca != "":
		o.mode = max(o.mode, tlsVerifyCA)
	case o.cert != "":
		o.mode = max(o.mode, tlsRequire)
	}
	return o, nil
}

// config returns the configuration for a connection to host.
func (o tlsOptions) config(host string) (*tls.Config, error) {
	cfg := &tls.Config{ServerName: host, InsecureSkipVerify: o.mode < tlsVerifyFull}
	if o.ca != "" && !strings.EqualFold(o.ca, "system") {
		text, err := os.ReadFile(o.ca)
		if err != nil {
			return nil, fmt.Errorf("read the CA: %w", err)
		}
		cfg.RootCAs = x509.NewCertPool()
		if !cfg.RootCAs.AppendCertsFromPEM(text) {
			return nil, fmt.Errorf("read the CA: %s has no PEM certificate", o.ca)
		}
	}
	if o.cert != "" {
		pair, err := tls.LoadX509KeyPair(o.cert, o.key)
		if err != nil {
			return nil, fmt.Errorf("read the client certificate: %w", err)
		}
		cfg.Certificates = []tls.Certificate{pair}
	}
	if o.mode == tlsVerifyCA { // verify the chain, but not the host name
		cfg.VerifyConnection = func(s tls.ConnectionState) error {
			chain := x509.VerifyOptions{Roots: cfg.RootCAs, Intermediates: x509.NewCertPool()}
			for _, c := range s.PeerCertificates[1:] {
				chain.Intermediates.AddCert(c)
			}
			_, err := s.PeerCertificates[0].Verify(chain)
			return err
		}
	}
	return cfg, nil
}

// withTLSAdvice adds the remedy to an error about the server's certificate.
func withTLSAdvice(err error) error {
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return fmt.Errorf("%w: name the server's CA in the URL with sslrootcert=FILE", err)
	}
	if _, ok := errors.AsType[x509.HostnameError](err); ok {
		return fmt.Errorf("%w: connect by a name in the certificate, or verify only your own CA with sslmode=verify-ca&sslrootcert=FILE", err)
	}
	return err
}
