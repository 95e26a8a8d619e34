package trust

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestReadPasswords(t *testing.T) {
	token := NewToken(Pin{1})
	for _, c := range []struct {
		name, text string
		mode       os.FileMode
		tokens     bool
		want       []string
		why        string
	}{
		{name: "some", text: "# mails\none two\n\n sésame \n", want: []string{"one two", "sésame"}},
		{name: "tokens", text: token + "\n", tokens: true, want: []string{token}},
		{name: "no token", text: token + "\nsésame\n", tokens: true, why: "line 2"},
		{name: "none", text: "# later\n", why: "contains no password"},
		{name: "too many", text: strings.Repeat("a\n", 101), why: "it has 101 passwords"},
		{name: "for everybody", text: "a", mode: 0o644, why: "chmod 600"},
	} {
		path := filepath.Join(t.TempDir(), "passwords")
		if err := writeWithMode(path, []byte(c.text), max(c.mode, 0o600)); err != nil {
			t.Fatal(err)
		}
		got, err := ReadPasswords(path, c.tokens)
		if !slices.Equal(got, c.want) || (err == nil) != (c.why == "") || (err != nil && !strings.Contains(err.Error(), c.why)) {
			t.Errorf("%s: %q, %v; want %q, %s", c.name, got, err, c.want, c.why)
		}
	}
}

// A file of tokens may start out missing, and each change takes effect without a restart.
func TestPasswordFileIsReloaded(t *testing.T) {
	path := filepath.Join(t.TempDir(), "passwords")
	if _, err := OpenPasswords(path, false, slog.New(slog.DiscardHandler)); err == nil {
		t.Error("a missing file of plain passwords was accepted")
	}
	p, err := OpenPasswords(path, true, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	token := NewToken(Pin{1}) + "\n"
	for _, step := range []struct {
		text string
		want int
	}{{"", 0}, {token, 1}, {token + token, 2}, {token + "half a tok", 2}, {"# none\n", 0}} {
		if err := os.WriteFile(path, []byte(step.text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := len(p.Current()); got != step.want {
			t.Errorf("got %d passwords, want %d", got, step.want)
		}
	}
}
