package redact

import "testing"

func TestURL(t *testing.T) {
	for value, want := range map[string]string{
		"https://user:secret@host:1/path?key=secret": "https://xxxxx@host:1/path?xxxxx",
		"https://secret@host":                        "https://xxxxx@host",
		"s3://user:se/cr@e t@bucket/prefix":          "s3://xxxxx@bucket/prefix",
		"https://user:se?cret@host/":                 "https://xxxxx",
		"https://host/?to=a@b&key=secret":            "https://xxxxx",
		"user:secret@host:1":                         "xxxxx@host:1",
		"https://host:1/path":                        "https://host:1/path",
		"https://user:secret":                        "https://xxxxx",
		"https://[::1]:1":                            "https://[::1]:1",
		"ada@example.org":                            "ada@example.org",
		"0 9 ? * MON":                                "0 9 ? * MON",
		"":                                           "",
	} {
		if got := URL(value); got != want {
			t.Errorf("URL(%q) = %q, want %q", value, got, want)
		}
	}
}

func TestText(t *testing.T) {
	for message, want := range map[string]string{
		`got "http://u:se\"cret@a" and "http://b?secret", want http://HOST`: `got "http://xxxxx@a" and "http://b?xxxxx", want http://HOST`,
		"s3://bucket?secret: not found":                                     "s3://bucket?xxxxx: not found",
		"is person:ada@example.org allowed?":                                "is person:ada@example.org allowed?",
	} {
		if got := Text(message); got != want {
			t.Errorf("Text(%q) = %q, want %q", message, got, want)
		}
	}
}
