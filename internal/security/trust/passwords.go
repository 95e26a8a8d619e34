package trust

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"sync"
)

// maxPasswords limits the passwords in a file, because each is tried when a client presents a hash.
const maxPasswords = 100

var errNoPassword = errors.New("the file contains no password")

// Passwords is a file of passwords that may change while it is in use.
type Passwords struct {
	path          string
	requireTokens bool
	log           *slog.Logger

	mu            sync.Mutex
	passwords     []string
	lastLoggedErr string
}

// OpenPasswords reads a file as [ReadPasswords] does. If requireTokens is set, the file may be
// missing or empty, because only a running cluster can create tokens.
func OpenPasswords(path string, requireTokens bool, log *slog.Logger) (*Passwords, error) {
	p := &Passwords{path: path, requireTokens: requireTokens, log: log}
	var err error
	if p.passwords, err = ReadPasswords(path, requireTokens); requireTokens && isMissingOrEmpty(err) {
		log.Warn("the password file has no token yet, so Faktory clients cannot authenticate", "err", err)
		p.lastLoggedErr, err = err.Error(), nil
	}
	return p, err
}

func isMissingOrEmpty(err error) bool {
	return errors.Is(err, errNoPassword) || errors.Is(err, fs.ErrNotExist)
}

// Current rereads the file and returns its passwords. While the file is invalid or unreadable, it
// returns the previous passwords. A missing or empty file has none.
func (p *Passwords) Current() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if info, err := os.Stat(p.path); err == nil && !info.Mode().IsRegular() {
		return p.passwords // a pipe can be read only once
	}
	found, err := ReadPasswords(p.path, p.requireTokens)
	if err == nil || isMissingOrEmpty(err) {
		p.passwords = found
	}
	if err == nil {
		p.lastLoggedErr = ""
	} else if p.lastLoggedErr != err.Error() {
		p.lastLoggedErr = err.Error()
		p.log.Error("cannot use the password file for Faktory clients", "err", err)
	}
	return p.passwords
}

// ReadPasswords reads a file of passwords, one per line. It ignores empty lines and lines that
// start with #. If requireTokens is set, each password must be a token.
func ReadPasswords(path string, requireTokens bool) (out []string, err error) {
	text, err := (&secretFile{path: path, kind: "passwords"}).readText()
	if err != nil {
		return nil, err
	}
	for n, line := range secretLines(text) {
		if requireTokens {
			if _, err := ParseToken(line); err != nil {
				return nil, fmt.Errorf("%s: line %d: %w", path, n, err)
			}
		}
		out = append(out, line)
	}
	switch {
	case len(out) == 0:
		return nil, fmt.Errorf("%s: %w", path, errNoPassword)
	case len(out) > maxPasswords:
		return nil, fmt.Errorf("%s: it has %d passwords, and at most %d are tried", path, len(out), maxPasswords)
	}
	return out, nil
}
