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

// ErrNoCA means that a JWT has no usable CA file. Unlike a token, a JWT does not name its cluster.
var ErrNoCA = errors.New("a JWT requires a CA file with the output of taskraft key ca, to verify the masters")

// jwtPattern matches a JSON header, a payload and a signature, each in base64url.
var jwtPattern = regexp.MustCompile(`^e[wy][\w-]+\.[\w-]+\.[\w-]{40,}$`)

// ExtractJWT returns the JWT in text if that is its only credential, and otherwise "". It checks
// only the shape of the JWT.
func ExtractJWT(text string) (jwt string) {
	for _, line := range secretLines(text) {
		if jwt != "" || !jwtPattern.MatchString(line) {
			return ""
		}
		jwt = line
	}
	return jwt
}

// FromJWT returns the credentials of a client with a fixed JWT. WatchFiles reloads the CA file.
func FromJWT(jwt, caFile string) (*Credentials, error) {
	return loadCredentials(&secretFile{kind: "token", fixedJWT: jwt, caFile: caFile}, Holder, "", nil)
}

// withCA appends the content of the CA file to a JWT, so that a change to either triggers a reload.
func (f *secretFile) withCA(jwt string) (string, error) {
	if f.caFile == "" || ExtractJWT(f.caFile) != "" {
		return "", ErrNoCA
	}
	ca, err := textfile.ReadFile(f.caFile)
	if err != nil {
		return "", fmt.Errorf("%w: %w", ErrNoCA, err)
	}
	return jwt + fileSeparator + string(ca), nil
}

// parseJWTSecrets returns the secrets of a client with a JWT. ca is the text of the CA file. The
// cluster CAs in it are reduced to their pins, which verify masters just as the pin in a token
// does. Any other CA in it is used for ordinary verification by host name (see [ByName]).
func (f *secretFile) parseJWTSecrets(jwt, ca string) (secrets, error) {
	s := secrets{jwt: jwt}
	for block, rest := pem.Decode([]byte(ca)); block != nil; block, rest = pem.Decode(rest) {
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			continue
		}
		pin := computePin(c.RawSubjectPublicKeyInfo)
		if c.Subject.CommonName == pin.caName().CommonName {
			s.clusterCAPins = append(s.clusterCAPins, pin)
			continue
		}
		if s.otherCAs == nil {
			s.otherCAs = x509.NewCertPool()
		}
		s.otherCAs.AddCert(c)
		s.otherCAsSum = computePin(slices.Concat(s.otherCAsSum[:], c.Raw))
	}
	if len(s.clusterCAPins) == 0 && s.otherCAs == nil {
		return secrets{}, fmt.Errorf("%w, but %s contains no Taskraft cluster certificate and no other CA", ErrNoCA, f.caFile)
	}
	return s, nil
}

// MayHaveJWT reports whether the credentials have a JWT, or would accept one in their token file.
func (cr *Credentials) MayHaveJWT() bool { return cr != nil && cr.file != nil && cr.file.caFile != "" }

// JWT returns the current JWT, or "" if there is none. Send it only over a connection that these
// credentials have secured.
func (cr *Credentials) JWT() string {
	if !cr.MayHaveJWT() {
		return ""
	}
	return cr.secrets().jwt
}

// RereadJWT reloads the JWT from the token file immediately. It ignores errors, which WatchFiles
// reports. It returns false if there is no file in which another JWT could appear.
func (cr *Credentials) RereadJWT() bool {
	if cr.JWT() == "" || cr.file.fixedJWT != "" {
		return false
	}
	if info, err := os.Stat(cr.file.path); err == nil && !info.Mode().IsRegular() {
		return false // a pipe can be read only once
	}
	text, _ := cr.file.readText()
	jwt := ExtractJWT(text)
	cr.mu.Lock()
	defer cr.mu.Unlock()
	if jwt != "" && cr.current.jwt != "" {
		cr.current.jwt = jwt
	}
	return true
}

// WithJWT returns the request with the current JWT added, if there is one. Send it only over a
// connection that these credentials have secured.
func (cr *Credentials) WithJWT(r *http.Request) *http.Request {
	cr.RereadJWT()
	if jwt := cr.JWT(); jwt != "" {
		r = r.Clone(r.Context())
		r.Header.Set("Authorization", "Bearer "+jwt)
	}
	return r
}
