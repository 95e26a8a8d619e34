package rpc

import "strings"

// nameRule is the syntax of one kind of name: a letter or digit, followed by letters, digits and
// the characters in extraChars. It is matched by hand because every task names a queue, and a
// regular expression takes 110 ns instead of 4 ns.
type nameRule struct {
	pattern    string // the equivalent regular expression, for error messages
	allowUpper bool
	extraChars string
	maxLen     int // in bytes
}

var (
	queueNameRule    = nameRule{pattern: `^[a-z0-9][a-z0-9_.-]{0,63}$`, extraChars: "_.-", maxLen: 64}
	memberNameRule   = nameRule{pattern: `^[a-z0-9][a-z0-9-]{0,62}$`, extraChars: "-", maxLen: 63}
	scheduleNameRule = nameRule{pattern: `^[A-Za-z0-9][A-Za-z0-9_.-]{0,127}$`, allowUpper: true, extraChars: "_.-", maxLen: 128}
	workerIDRule     = nameRule{pattern: `^[A-Za-z0-9][A-Za-z0-9_.:@-]{0,127}$`, allowUpper: true, extraChars: "_.:@-", maxLen: 128}
)

func (r *nameRule) matches(name string) bool {
	if name == "" || len(name) > r.maxLen {
		return false
	}
	for i := range len(name) {
		switch c := name[i]; {
		case 'a' <= c && c <= 'z', '0' <= c && c <= '9', r.allowUpper && 'A' <= c && c <= 'Z':
		case i > 0 && strings.IndexByte(r.extraChars, c) >= 0:
		default:
			return false
		}
	}
	return true
}
