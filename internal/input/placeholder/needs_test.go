package placeholder

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestVariablesOfScriptFiles(t *testing.T) {
	const plain = "#!/bin/sh\necho $A"
	for _, c := range []struct {
		argv, file string
		want       string // ? marks a variable that the script can run without
	}{
		{"./job,x", plain, "A"},
		{"nice,-n,5,./job", "#!/usr/bin/env bash\necho $A", "A"},
		{"bash,-e,job", "echo $A", "A"},
		{"sh,-c,./job > $B", plain, "A B"},
		{"sh,-c,A=1 ./job", plain, ""},
		{"sh,-c,env A=$1 ./job", plain, ""},
		{"sh,-c,cd other; ./job", plain, ""},
		{"env,A=1,./job", plain, ""},
		{"cat,./job", plain, ""},
		{"ssh,host,sh,job", plain, ""},
		{"./job", "#!/usr/bin/perl\nprint $A", ""},
		{"./job", "#!/bin/bash -l\necho $A", "A?"},
		{"sh,job", "sh job; setup() { A=$B; setup; }; unused() { x $C; }; setup; x $A", "B C?"},
		{"sh,job", "if x; then x $A; fi; x $B || x $C", "A? B C?"},
		{"sh,job", "x || exit 1; x $A; x && exit 0; x $B", "A B?"},
		{"sh,job", "exec 2>&1; x $A; x && exec y; x $B", "A B?"},
		{"sh,job", "f() { x || return; x $A; }; f", "A?"},
		{`sh,-c,[ -n "$A" ]; [[ $B = 1 ]]; test -e $C/f; MANPATH=$MANPATH:x`, "", "A? B? C MANPATH?"},
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "job"), []byte(c.file), 0o600); err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, v := range new(Scanner).Scan(strings.Split(c.argv, ","), dir).Variables {
			if v.Optional || v.Sourced {
				v.Name += "?"
			}
			got = append(got, v.Name)
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s with %q: got %q, want %q", c.argv, c.file, got, c.want)
		}
	}
}
