package rpc

import "strings"

// form is what names of one kind look like: a letter or digit, then more of them and
// of the characters in also. Every task names a queue, for which a regular expression is
// slow: 110 ns instead of 4.
type form struct {
	pattern  string // the same as a regular expression, for error messages
	capitals bool
	also     string
	most     int // bytes
}

var (
	queueName    = form{pattern: `^[a-z0-9][a-z0-9_.-]{0,63}$`, also: "_.-", most: 64}
	memberName   = form{pattern: `^[a-z0-9][a-z0-9-]{0,62}$`, also: "-", most: 63}
	scheduleName = form{pattern: `^[A-Za-z0-9][A-Za-z0-9_.-]{0,127}$`, capitals: true, also: "_.-", most: 128}
	workerID     = form{pattern: `^[A-Za-z0-9][A-Za-z0-9_.:@-]{0,127}$`, capitals: true, also: "_.:@-", most: 128}
)

func (f *form) matches(name string) bool {
	if name == "" || len(name) > f.most {
		return false
	}
	for i := range len(name) {
		switch c := name[i]; {
		case 'a' <= c && c <= 'z', '0' <= c && c <= '9', f.capitals && 'A' <= c && c <= 'Z':
		case i > 0 && strings.IndexByte(f.also, c) >= 0:
		default:
			return false
		}
	}
	return true
}
