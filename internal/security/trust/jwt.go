package trust

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"

	"github.com/taskraft/taskraft/internal/input/textfile"
)

// ErrNoCA reports a JWT without a usable CA file. Unlike a token, a JWT does not name its cluster.
var ErrNoCA = errors.New("a JWT requires a CA file with the output of taskraft key ca, to verify the masters")

// jwtShape is a JSON object, a payload and a signature, each in base64url.
var jwtShape = regexp.MustCompile(`^e[wy][\w-]+\.[\w-]+\.[\w-]{40,}$`)

// ExtractJWT returns the JWT that is the only credential in a token's text, or "". It checks only the shape.
func ExtractJWT(text string) (jwt string) {
	for _, line := range lines(text) {
		if jwt != "" || !jwtShape.MatchString(line) {
			return ""
		}
		jwt = line
	}
	return jwt
}

// FromJWT returns the party of a caller with a fixed JWT. It follows the CA file.
func FromJWT(jwt, caFile string) (*Credentials, error) {
	return readParty(&secretFile{what: "token", fixed: jwt, caFile: caFile}, Holder, "", nil)
}

// withCA appends the CA file to a JWT, so that both are followed together.
func (f *secretFile) withCA(jwt string) (string, error) {
	if f.caFile == "" || ExtractJWT(f.caFile) != "" {
		return "", ErrNoCA
	}
	ca, err := os.ReadFile(f.caFile)
	if err != nil {
		return "", fmt.Errorf("%w: %w", ErrNoCA, err)
	}
	return jwt + pairEnd + string(textfile.Decode(ca)), nil
}

// parseWorkload takes the pins of the CA file's cluster keys. With them it verifies masters as a token does.
// The file's other CAs are for ByName.
func (f *secretFile) parseWorkload(jwt, ca string) (secrets, error) {
	has := secrets{jwt: jwt}
	for block, rest := pem.Decode([]byte(ca)); block != nil; block, rest = pem.Decode(rest) {
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			continue
		}
		pin := pinOf(c.RawSubjectPublicKeyInfo)
		if c.Subject.CommonName == pin.authority().CommonName {
			has.cas = append(has.cas, pin)
			continue
		}
		if has.otherCAs == nil {
			has.otherCAs = x509.NewCertPool()
		}
		has.otherCAs.AddCert(c)
		has.otherCAsSum = pinOf(slices.Concat(has.otherCAsSum[:], c.Raw))
	}
	if len(has.cas) == 0 && has.otherCAs == nil {
		return secrets{}, fmt.Errorf("%w, but %s contains no Taskraft cluster certificate and no other CA", ErrNoCA, f.caFile)
	}
	return has, nil
}

// MayHaveJWT reports whether the party has a JWT, or would accept one in its token file.
func (p *Credentials) MayHaveJWT() bool { return p != nil && p.file != nil && p.file.caFile != "" }

// JWT returns the bearer token for a connection that the party has secured, or "" if it has no JWT.
func (p *Credentials) JWT() string {
	if !p.MayHaveJWT() {
		return ""
	}
	return p.secrets().jwt
}

// RereadJWT takes the JWT that the token file has now, without waiting for Follow, which also reports
// the file's errors. It returns false if there is no file in which another JWT could appear.
func (p *Credentials) RereadJWT() bool {
	if p.JWT() == "" || p.file.fixed != "" {
		return false
	}
	if info, err := os.Stat(p.file.path); err == nil && !info.Mode().IsRegular() {
		return false // a pipe can be read only once
	}
	text, _ := p.file.text()
	jwt := ExtractJWT(text)
	p.mu.Lock()
	defer p.mu.Unlock()
	if jwt != "" && p.has.jwt != "" {
		p.has.jwt = jwt
	}
	return true
}

// WithJWT returns the request with the current JWT, if the party has one. Send it only over a
// connection that the party has secured.
func (p *Credentials) WithJWT(r *http.Request) *http.Request {
	p.RereadJWT()
	if jwt := p.JWT(); jwt != "" {
		r = r.Clone(r.Context())
		r.Header.Set("Authorization", "Bearer "+jwt)
	}
	return r
}
