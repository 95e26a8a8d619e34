package settings

import (
	"os"
	"strings"
	"testing"
)

func TestPathWithVariable(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.Mkdir("$OLD", 0o700); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		"$HOME/data": "$HOME is not", "/srv/${name}/data": "${name} is not", "data-$(POD)": "$(POD) is not", "/srv/$user": "$user is not",
		`%APPDATA%\data`: "%APPDATA% is not", "“/srv/data”": "curly quotes",
		"$OLD/data": "", `\\host\c$\data`: "", "a$b": "", "caf%C3%A9": "",
	} {
		var got string
		err := Path(&got).Set([]string{path})
		if (want == "" && got != path) || (want != "" && (err == nil || !strings.Contains(err.Error(), want))) {
			t.Errorf("%s: got %q and error %v, want error %q", path, got, err, want)
		}
	}
}
