package auth

import (
	"net"
	"strings"
	"testing"
)

func TestBearer(t *testing.T) {
	for _, c := range []struct {
		values []string
		want   string
		two    bool
	}{
		{nil, "", false},
		{[]string{"Bearer tktok1_a"}, "tktok1_a", false},
		{[]string{"  bearer   tktok1_a  "}, "tktok1_a", false},
		{[]string{"Basic dXNlcjpwYXNz"}, "", false},
		{[]string{"Basic x", "BEARER tktok1_a"}, "tktok1_a", false},
		{[]string{"Bearer eyJhbGci"}, "", false}, // meant for a proxy
		{[]string{"tktok1_a"}, "", false},
		{[]string{"Bearer tktok1_a", "Bearer tktok1_a"}, "", true},
	} {
		s := CallCredentials{Authorization: c.values}
		if got, err := s.bearer(); got != c.want || (err != nil) != c.two {
			t.Errorf("%q: got %q, %v, want %q", c.values, got, err, c.want)
		}
	}
}

func TestInPrefixes(t *testing.T) {
	for _, c := range []struct {
		ip, prefix string
		want       bool
	}{
		{"10.1.2.3", "10.0.0.0/8", true},
		{"11.1.2.3", "10.0.0.0/8", false},
		{"::ffff:10.1.2.3", "10.0.0.0/8", true},
		{"fe80::1", "fe80::/10", true},
		{"10.1.2.3", "nonsense", false},
	} {
		if got := inPrefixes(&net.TCPAddr{IP: net.ParseIP(c.ip), Port: 7}, []string{c.prefix}); got != c.want {
			t.Errorf("%s in %s: %v", c.ip, c.prefix, got)
		}
	}
	if inPrefixes(nil, []string{"0.0.0.0/0", "::/0"}) {
		t.Error("an unknown address is somewhere")
	}
}

// Whatever a header contains, bearer returns either nothing or a part of it that starts with the
// token prefix.
func FuzzBearer(f *testing.F) {
	for _, s := range []string{"", "Bearer tktok1_a", "bearer\ttktok1_a", "Basic x", "Bearer", " Bearer tktok1_ x", "\x00Bearer tktok1_"} {
		f.Add(s, s)
	}
	f.Fuzz(func(t *testing.T, a, b string) {
		one := CallCredentials{Authorization: []string{a}}
		two := CallCredentials{Authorization: []string{a, b}}
		line, err := one.bearer()
		if err != nil || (line != "" && (!strings.HasPrefix(line, tokenPrefix) || !strings.Contains(a, line))) {
			t.Errorf("%q: got %q, %v", a, line, err)
		}
		if other, err := two.bearer(); err == nil && line != "" && other != line {
			t.Errorf("%q, %q: got %q, want %q or a refusal", a, b, other, line)
		}
	})
}
