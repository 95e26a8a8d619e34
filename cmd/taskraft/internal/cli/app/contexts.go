package app

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/contexts"
)

// contextsPath returns the path of the user's contexts file, or "" if the user has no configuration
// directory.
func (a *App) contextsPath() string {
	if dir := a.UserDir("XDG_CONFIG_HOME", ".config"); dir != "" {
		return filepath.Join(dir, "contexts.yaml")
	}
	return ""
}

// UserDir returns the taskraft directory below the value of an XDG variable, or else below
// homeSubdir in the home directory. It returns "" if neither the variable nor the home directory is
// set.
func (a *App) UserDir(variable, homeSubdir string) string {
	if dir := a.Getenv(variable); filepath.IsAbs(dir) {
		return filepath.Join(dir, "taskraft")
	}
	for _, home := range []string{a.Getenv("HOME"), a.Getenv("USERPROFILE")} { // the latter on Windows
		if home != "" {
			return filepath.Join(home, homeSubdir, "taskraft")
		}
	}
	return ""
}

// ReadContexts reads the user's contexts.
func (a *App) ReadContexts() (*contexts.File, error) {
	path := a.contextsPath()
	if path == "" {
		return nil, exit.With(exit.Usage, "set XDG_CONFIG_HOME to a directory that you own", "cannot locate the contexts file: HOME is not set")
	}
	f, err := contexts.Open(path)
	if err != nil {
		return nil, exit.With(exit.Data, "", "read the contexts: %w", err)
	}
	return f, nil
}

// CurrentContext returns the context that commands use. If there is none, it returns an empty
// context and no error.
func (a *App) CurrentContext() (name string, c contexts.Context, err error) {
	path := a.contextsPath()
	if path == "" {
		return "", c, nil
	}
	f, err := contexts.Open(path)
	if _, inaccessible := errors.AsType[*fs.PathError](err); inaccessible { // HOME belongs to another user, or is not a directory
		return "", c, nil
	}
	if err != nil {
		return "", c, err
	}
	return f.Current, f.Contexts[f.Current], nil
}
