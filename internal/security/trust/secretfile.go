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

// maxSecretFileBytes is more than any file of keys or of a token has.
const maxSecretFileBytes = 16 << 10

// secretFile is a file with cluster keys or a token.
type secretFile struct {
	path        string
	kind        string // "key" or "token"
	parse       func(text string) (secrets, error)
	initialText string // the text that was read first

	caFile   string // verifies the masters if the token is a JWT
	fixedJWT string // a JWT in place of the file
}

func (f *secretFile) read() (secrets, error) {
	text, err := f.content()
	if err != nil {
		return secrets{}, err
	}
	f.initialText = text
	return f.parseContent(text)
}

// content is the file's text, and for a JWT also that of the CA file.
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

// readText reads the file, unless every user of the machine may do that, too. A JWT may be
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
	text, forbidden, verb := string(textfile.Decode(data)), os.FileMode(0o006), "read"
	if f.holdsJWT(text) {
		forbidden, verb = 0o002, "replace"
	}
	// Windows has no such bits, and says that everybody may read everything.
	if mode := info.Mode(); mode.IsRegular() && mode.Perm()&forbidden != 0 && runtime.GOOS != "windows" {
		return "", fmt.Errorf("%s: all users can %s the %s (mode %04o): chmod 600 %s", path, verb, f.kind, mode.Perm(), path)
	}
	if len(data) > maxSecretFileBytes {
		return "", fmt.Errorf("%s: the file is too large to be a secrets file", path)
	}
	return text, nil
}

// ReadSecrets returns the lines that count in a file of other secrets, named what in errors, such as
// "key". A file that every user of the machine may read is refused.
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

// secretLines yields what counts in a file of secrets, with the numbers of the lines: not those that are
// empty or begin with #.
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
