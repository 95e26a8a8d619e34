package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// script prints the SHA-256 of a file and of the file gzipped. The file's name is a separate
// argument, so the shell never interprets it.
const script = `sha256sum < "$1"; gzip -nc "$1" | sha256sum`

// listFiles returns the repository's files, sorted and relative to tree. These are the files that
// git tracks, or all files if tree is not a git checkout.
func listFiles(ctx context.Context, tree string) ([]string, error) {
	var names []string
	cmd := exec.CommandContext(ctx, "git", "ls-files", "-z")
	cmd.Dir = tree
	if out, err := cmd.Output(); err == nil && len(out) > 0 {
		names = strings.FieldsFunc(string(out), func(r rune) bool { return r == 0 })
	} else if names, err = walkFiles(tree); err != nil {
		return nil, fmt.Errorf("list the repository's files: %w", err)
	}
	names = slices.DeleteFunc(names, func(name string) bool {
		info, err := os.Lstat(filepath.Join(tree, name))
		return err != nil || !info.Mode().IsRegular()
	})
	if len(names) == 0 {
		return nil, errors.New("list the repository's files: there are none")
	}
	slices.Sort(names)
	return names, nil
}

func walkFiles(tree string) (names []string, err error) {
	err = fs.WalkDir(os.DirFS(tree), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && slices.Contains([]string{".git", ".data", ".tools", "bin"}, d.Name()) {
			return fs.SkipDir
		}
		if d.Type().IsRegular() {
			names = append(names, name)
		}
		return nil
	})
	return names, err
}

// chooseFiles returns one file name for each of n tasks. It cycles through names, or picks evenly
// spaced names if there are more files than tasks.
func chooseFiles(names []string, n int) []string {
	chosen := make([]string, n)
	for i := range chosen {
		if len(names) > n {
			chosen[i] = names[i*len(names)/n]
		} else {
			chosen[i] = names[i%len(names)]
		}
	}
	return chosen
}

// commandPayload returns the payload of a command task that runs script on one file.
func commandPayload(dir, name string) ([]byte, error) {
	return json.Marshal(struct {
		Argv []string `json:"argv"`
		Dir  string   `json:"dir"`
	}{[]string{"sh", "-c", script, "sh", name}, dir})
}

// expectedOutput computes locally what the task for a file must print.
func expectedOutput(ctx context.Context, dir, name string) (string, error) {
	plain, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		return "", fmt.Errorf("compute the expected result: %w", err)
	}
	cmd := exec.CommandContext(ctx, "gzip", "-nc", name)
	cmd.Dir = dir
	zipped, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("compute the expected result: gzip %s: %w", name, err)
	}
	return fmt.Sprintf("%x  -\n%x  -\n", sha256.Sum256(plain), sha256.Sum256(zipped)), nil
}

// resultMatches reports whether a command task's result has exit code 0 and the output want.
func resultMatches(result []byte, want string) bool {
	var r struct {
		ExitCode int    `json:"exit_code"`
		Stdout   string `json:"stdout"`
	}
	dec := json.NewDecoder(bytes.NewReader(result))
	return dec.Decode(&r) == nil && r.ExitCode == 0 && r.Stdout == want
}
