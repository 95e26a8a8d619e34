//go:build unix

package command

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestDiagnoseScript(t *testing.T) {
	for text, want := range map[string]string{
		"#!/bin/sh\necho\n":             "",
		"#! /bin/sh -e\necho\r\n":       "",
		"\x7fELF\x02\x01\x01\x00":       "",
		"#!/bin/sh\r\necho\r\n":         "CRLF",
		"#!/usr/bin/env sh\r\necho\r\n": "CRLF",
		"echo\n":                        "no #! line",
		"\ufeff#!/bin/sh\n":             "byte order mark",
		"\xff\xfe#\x00!\x00":            "UTF-16",
		"#!/no/such/python\n":           `"/no/such/python" does not exist`,
	} {
		path := filepath.Join(t.TempDir(), "job")
		if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
		if got := diagnoseScript(path); !strings.Contains(got, want) || (want == "" && got != "") {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}
