package commandresult

import (
	"encoding/json"
	"io/fs"
	"strings"
	"time"
)

// Files is the part of a result that accounts for what a command has left in its private directory.
type Files struct {
	Returned []File `json:"files,omitempty"`
	// Discarded is nil if the command had no such directory, or if its worker is too old to look.
	Discarded *Discarded `json:"discarded,omitempty"`
}

// File is a returned file. Unless it is empty, it has Blob after a success and Data after a failure.
type File struct {
	Name     string      `json:"name"` // a directory's ends with a slash, so that older clients do not take it for an empty file
	Mode     fs.FileMode `json:"mode"` // permission bits
	Modified time.Time   `json:"modified,omitzero"`
	Blob     string      `json:"blob,omitempty"` // an attachment of the task
	Data     []byte      `json:"data,omitempty"`
}

// IsDir reports whether the file is a directory.
func (f File) IsDir() bool { return strings.HasSuffix(f.Name, "/") }

// Discarded describes the new and changed files that are not returned.
type Discarded struct {
	Count int      `json:"count"`
	Names []string `json:"names,omitempty"` // the first few, possibly shortened
}

// ParseFiles returns the files in a result, and none if it is malformed. Their names are the worker's, and unchecked.
func ParseFiles(result []byte) Files {
	var files Files
	if json.Unmarshal(result, &files) != nil {
		return Files{}
	}
	return files
}
