package api

import (
	"strconv"
	"strings"
	"time"
)

// findPreference returns the value of a preference in a request's Prefer headers (RFC 7240). Only
// the first preference with the name counts, and its parameters are ignored.
func findPreference(headers []string, name string) (value string, ok bool) {
	for _, h := range headers {
		for _, preference := range splitOutsideQuotes(h, ',') {
			token, _, _ := strings.Cut(splitOutsideQuotes(preference, ';')[0], "=")
			if !strings.EqualFold(strings.TrimSpace(token), name) {
				continue
			}
			_, value, _ := strings.Cut(splitOutsideQuotes(preference, ';')[0], "=")
			return unquote(strings.TrimSpace(value)), true
		}
	}
	return "", false
}

// preferredWait returns how long the client wants to wait for a task or batch to finish, up to
// maxWait. It returns 0 if the preference is missing or malformed.
func preferredWait(headers []string) time.Duration {
	value, _ := findPreference(headers, "wait")
	seconds, err := strconv.ParseUint(value, 10, 64)
	if err != nil {
		return 0
	}
	return time.Duration(min(seconds, uint64(maxWait/time.Second))) * time.Second
}

// splitOutsideQuotes splits a header's value at a separator, but not within quotes.
func splitOutsideQuotes(s string, sep byte) []string {
	var out []string
	from, quoted := 0, false
	for i := 0; i < len(s); i++ {
		switch {
		case quoted && s[i] == '\\':
			i++
		case s[i] == '"':
			quoted = !quoted
		case s[i] == sep && !quoted:
			out, from = append(out, s[from:i]), i+1
		}
	}
	return append(out, s[from:])
}

// unquote removes the quotes and escapes from a quoted string. It returns any other value
// unchanged.
func unquote(s string) string {
	if len(s) < 2 || s[0] != '"' || s[len(s)-1] != '"' {
		return s
	}
	var b strings.Builder
	for i := 1; i < len(s)-1; i++ {
		if s[i] == '\\' {
			i++
		}
		b.WriteByte(s[i])
	}
	return b.String()
}
