package accesscmd

import "testing"

func TestSignInPage(t *testing.T) {
	for given, want := range map[string]string{
		"tasks.example":                         "https://tasks.example/ui/login/cli",
		"https://tasks.example:7402/ui":         "https://tasks.example:7402/ui/login/cli",
		"https://example.com/tasks/ui/dead?q=1": "https://example.com/tasks/ui/login/cli",
		"http://tasks.example":                  "",
		"file:///bin/sh":                        "",
	} {
		if got := signInPage(given); got != want {
			t.Errorf("%s: got %q, want %q", given, got, want)
		}
	}
}
