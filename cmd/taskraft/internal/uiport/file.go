package uiport

import (
	"errors"
	"fmt"
	"html"
	"os"
	"path/filepath"
)

// browserVisibleDir returns where browsers see files: those from Ubuntu's snaps have a /tmp of their own, and see
// what is in the home directory and not hidden.
func browserVisibleDir() string {
	home, err := os.UserHomeDir()
	if _, snapErr := os.Stat("/snap/bin"); err != nil || snapErr != nil {
		return "" // the system's for temporary files
	}
	return home
}

// WriteRedirectFile writes a page that leads a browser to an address, in a folder that only this user may
// enter. The caller calls remove.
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
