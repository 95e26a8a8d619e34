package trust

import (
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"runtime"
	"strings"

	"github.com/taskraft/taskraft/internal/input/textfile"
)

// maxSecretFileBytes exceeds the size of any valid key or token file.
const maxSecretFileBytes = 16 << 10

// secretFile is a file with cluster keys or a token.
type secretFile struct {
	path        string
	kind        string // for errors, such as "key" or "token"
	parse       func(text string) (secrets, error)
	initialText string // the content at startup

	caFile   string // verifies the masters if the token is a JWT
	fixedJWT string // a JWT that is used instead of the file
}

func (f *secretFile) read() (secrets, error) {
	text, err := f.content()
	if err != nil {
		return secrets{}, err
	}
	f.initialText = text
	return f.parseContent(text)
}

// content returns the file's text, followed for a JWT by the text of the CA file.
func (f *secretFile) content() (string, error) {
	if f.fixedJWT != "" {
		return f.withCA(f.fixedJWT)
	}
	text, err := f.readText()
	if f.holdsJWT(text) {
		return f.withCA(ExtractJWT(text))
	}
	return text, err
}

func (f *secretFile) holdsJWT(text string) bool { return f.kind == "token" && ExtractJWT(text) != "" }

func (f *secretFile) parseContent(text string) (secrets, error) {
	if jwt, ca, _ := strings.Cut(text, fileSeparator); f.holdsJWT(jwt) {
		return f.parseJWTSecrets(jwt, ca)
	}
	s, err := f.parse(text)
	if err != nil {
		return secrets{}, fmt.Errorf("%s: %w", f.path, err)
	}
	return s, nil
}

var keyFile, tokenFile = secretFile{kind: "key", parse: parseKeys}, secretFile{kind: "token", parse: parseTokenFile}

func (f secretFile) withPath(path string) *secretFile {
	f.path = path
	return &f
}

// readText reads the file, and rejects it if it is world-readable or world-writable. A JWT may be
// world-readable, as the service account tokens that Kubernetes projects often are.
func (f *secretFile) readText() (string, error) {
	path := f.path
	if strings.HasPrefix(path, keyPrefix) || strings.HasPrefix(path, tokenPrefix) || ExtractJWT(path) != "" {
		return "", errors.New("got the secret itself, want the name of a file that contains it")
	}
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return "", err
	}
	data, err := io.ReadAll(io.LimitReader(file, maxSecretFileBytes+1))
	if err != nil {
		return "", err
	}
	decoded, err := textfile.Decode(data)
	if err != nil {
		return "", fmt.Errorf("%s is %w", path, err)
	}
	text := string(decoded)
	forbidden := os.FileMode(0o006)
	verb := "read"
	if f.holdsJWT(text) {
		forbidden, verb = 0o002, "replace"
	}
	// Windows has no such permission bits, and reports every file as world-readable.
	if mode := info.Mode(); mode.IsRegular() && mode.Perm()&forbidden != 0 && runtime.GOOS != "windows" {
		return "", fmt.Errorf("%s: all users can %s the %s (mode %04o): chmod 600 %s", path, verb, f.kind, mode.Perm(), path)
	}
	if len(data) > maxSecretFileBytes {
		return "", fmt.Errorf("%s: the file is too large to be a secrets file", path)
	}
	return text, nil
}

// ReadSecrets returns the lines of a file with any kind of secrets, without empty lines and
// comments. It does not parse them. kind names the secrets in errors, such as "key". It rejects a
// world-readable file.
func ReadSecrets(path, kind string) ([]string, error) {
	text, err := (&secretFile{path: path, kind: kind}).readText()
	if err != nil {
		return nil, err
	}
	var found []string
	for _, line := range secretLines(text) {
		found = append(found, line)
	}
	return found, nil
}

// secretLines iterates over the lines of a file of secrets, with their line numbers. It skips empty
// lines and lines that start with #.
func secretLines(text string) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		n := 0
		for line := range strings.Lines(text) {
			n++
			line = strings.TrimSpace(line)
			if line != "" && !strings.HasPrefix(line, "#") && !yield(n, line) {
				return
			}
		}
	}
}

func parseTokenFile(text string) (s secrets, err error) {
	for n, line := range secretLines(text) {
		if s.token != nil {
			return secrets{}, fmt.Errorf("line %d: a second token", n)
		}
		if s.token, err = ParseToken(line); err != nil {
			return secrets{}, fmt.Errorf("line %d: %w", n, err)
		}
	}
	if s.token == nil {
		return secrets{}, errors.New("it contains no token")
	}
	return s, nil
}
