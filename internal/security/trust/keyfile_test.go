package trust

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestKeyFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "cluster.key")
	k, err := WriteKey(path)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := WriteKey(path); !os.IsExist(err) {
		t.Errorf("a key was written over another: %v", err)
	}
	got, err := ReadKeys(path)
	if err != nil || len(got) != 1 || got[0].Pin() != k.Pin() {
		t.Fatalf("read %v, %v; want the key that was written", got, err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("mode %v, %v; want 0600", info.Mode(), err)
	}
	for mode, ok := range map[os.FileMode]bool{0o440: true, 0o644: false, 0o604: false} {
		if err := os.Chmod(path, mode); err != nil {
			t.Fatal(err)
		}
		if _, err := ReadKeys(path); (err == nil) != ok {
			t.Errorf("mode %04o: %v", mode, err)
		}
	}
}

func TestTokenFile(t *testing.T) {
	line := NewToken(newTestKey(t).Pin())
	for _, x := range []struct {
		name, text, want string
		mode             os.FileMode
	}{
		{"a token", "# of the builder\n" + line + "\n", "", 0o400},
		{"with a byte order mark", "\ufeff" + line + "\r\n", "", 0o400},
		{"from PowerShell", "\xff\xfe" + strings.Join(strings.Split(line+"\r\n", ""), "\x00") + "\x00", "", 0o400},
		{"for every user", line, "all users can read the token", 0o644},
		{"two", line + "\n" + line, "line 2: a second token", 0o600},
		{"none", "\n", "it contains no token", 0o600},
		{"cut", line[:40], "line 1: it is truncated", 0o600},
		{"a cluster key", NewKey(), "line 1: not a token", 0o600},
		{"another file", strings.Repeat("x", 100_000), "too large", 0o600},
	} {
		path := filepath.Join(t.TempDir(), "token")
		if err := writeWithMode(path, []byte(x.text), x.mode); err != nil {
			t.Fatal(err)
		}
		_, err := FromTokenFile(path, "")
		if (err == nil) != (x.want == "") || (err != nil && (!strings.Contains(err.Error(), x.want) || strings.Contains(err.Error(), line[8:20]))) {
			t.Errorf("%s: %v, want %q", x.name, err, x.want)
		}
	}
	if _, err := FromTokenFile(line, ""); err == nil || strings.Contains(err.Error(), line[8:20]) {
		t.Errorf("the token in place of a file's name: %v", err)
	}
}

func TestKeyFileContents(t *testing.T) {
	a := NewKey()
	b := NewKey()
	c := NewKey()
	for _, x := range []struct {
		name, text, want string
		keys             int
	}{
		{"one", a, "", 1},
		{"two, with a comment and spaces", "# of May\n " + a + " \r\n\n" + b + "\n", "", 2},
		{"three", a + "\n" + b + "\n" + c, "line 3: a third key", 0},
		{"twice", a + "\n" + a, "line 2: the same key again", 0},
		{"none", "\n# nothing\n", "it contains no cluster key", 0},
		{"damaged", a + "\n" + b[:30], "line 2: it is truncated", 0},
		{"a token", NewToken(Pin{}), "line 1: not a cluster key", 0},
	} {
		has, err := parseKeys(x.text)
		if len(has.keys) != x.keys || (err == nil) != (x.want == "") || (err != nil && !strings.Contains(err.Error(), x.want)) {
			t.Errorf("%s: %d keys, %v; want %d, %q", x.name, len(has.keys), err, x.keys, x.want)
		}
	}
}

// writeWithMode is os.WriteFile without the umask.
func writeWithMode(path string, data []byte, mode os.FileMode) error {
	if err := os.WriteFile(path, data, mode); err != nil {
		return err
	}
	return os.Chmod(path, mode)
}
