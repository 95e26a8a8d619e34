package textfile

import (
	"errors"
	"strings"
	"testing"
)

func TestDecode(t *testing.T) {
	for _, saved := range []string{"a\né", "\ufeffa\né", "\ufeffa\n\ufeffé", "\xff\xfea\x00\n\x00\xe9\x00", "\xfe\xff\x00a\x00\n\x00\xe9"} {
		if got, err := Decode([]byte(saved)); string(got) != "a\né" {
			t.Errorf("Decode(%q) = %q, %v", saved, got, err)
		}
	}
	long := strings.Repeat("aé", 10_000)
	if got, err := Decode([]byte(long)); string(got) != long {
		t.Errorf("a long text has changed: %v", err)
	}
}

func TestDecodeRejectsOtherEncodings(t *testing.T) {
	for name, saved := range map[string]string{
		"Latin-1":               "a\n\xe9",
		"Latin-1 after a mark":  "\ufeffa\n\xe9",
		"UTF-16 without a mark": "a\x00\n\x00",
		"UTF-32":                "\xff\xfe\x00\x00a\x00\x00\x00",
	} {
		if got, err := Decode([]byte(saved)); !errors.Is(err, ErrEncoding) {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
	}
}
