package uiport

import (
	"errors"
	"fmt"
	"html"
	"os"
	"path/filepath"
)

// browserVisibleDir returns a directory whose files a browser can open. Browsers from Ubuntu's
// snaps have a private /tmp, but can see the files in the home directory that are not hidden.
func browserVisibleDir() string {
	home, err := os.UserHomeDir()
	if _, snapErr := os.Stat("/snap/bin"); err != nil || snapErr != nil {
		return "" // the system's temporary directory
	}
	return home
}

// WriteRedirectFile writes an HTML page that redirects a browser to address, in a new directory
// that only this user can access. The caller must call remove.
func WriteRedirectFile(address string) (name string, remove func() error, err error) {
	dir, err := os.MkdirTemp(browserVisibleDir(), "taskraft-ui-")
	if err != nil {
		return "", nil, err
	}
	remove = func() error { return os.RemoveAll(dir) }
	name = filepath.Join(dir, "dashboard.html")
	to := html.EscapeString(address)
	text := messagePage("The dashboard opens.", fmt.Sprintf(`<meta name="referrer" content="no-referrer"><meta http-equiv="refresh" content="0; url=%s">`, to))
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		return "", nil, errors.Join(err, remove())
	}
	return name, remove, nil
}
