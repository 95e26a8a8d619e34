package contexts

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"

	"go.yaml.in/yaml/v3"
)

// Context holds the addresses of one cluster, and the user's credentials for it.
type Context struct {
	Masters []string `yaml:"masters"` // gRPC addresses
	Token   string   `yaml:"token"`   // the token, including its secret
}

// File holds all contexts of a user.
type File struct {
	// Current names the context that commands use. It is empty if there is none.
	Current  string             `yaml:"current,omitempty"`
	Contexts map[string]Context `yaml:"contexts"`

	path string
}

// Open reads the contexts in the file at path. A missing file has no contexts. A file that other
// users can access is rejected.
func Open(path string) (*File, error) {
	f := &File{path: path, Contexts: map[string]Context{}}
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return f, nil
	}
	if err != nil {
		return nil, err
	}
	// Windows has no such permission bits, and reports every file as world-readable.
	if mode := info.Mode().Perm(); mode&0o077 != 0 && runtime.GOOS != "windows" {
		return nil, fmt.Errorf("%s: its tokens are readable by other users (mode %04o): chmod 600 %s", path, mode, path)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if err := yaml.Unmarshal(text, f); err != nil {
		return nil, fmt.Errorf("%s is not valid YAML: delete it and run taskraft login again", path)
	}
	if f.Contexts == nil {
		f.Contexts = map[string]Context{}
	}
	return f, nil
}

// Path returns the path of the file.
func (f *File) Path() string { return f.path }

// Names returns the names of all contexts, sorted.
func (f *File) Names() []string { return slices.Sorted(maps.Keys(f.Contexts)) }

// Save replaces the file atomically.
func (f *File) Save() error {
	text, err := yaml.Marshal(f)
	if err != nil {
		return err
	}
	dir := filepath.Dir(f.path)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	temporary, err := os.CreateTemp(dir, ".contexts-") // creates the file with mode 0600
	if err != nil {
		return err
	}
	_, err = temporary.Write(text)
	if err == nil {
		err = temporary.Sync()
	}
	err = errors.Join(err, temporary.Close())
	if err == nil {
		err = os.Rename(temporary.Name(), f.path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(temporary.Name()))
	}
	return nil
}
