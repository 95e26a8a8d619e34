package commandresult

import (
	"encoding/json"
	"io/fs"
	"strings"
	"time"
)

// Files is the part of a result that describes the files that a command has left in its private
// directory.
type Files struct {
	Returned []File `json:"files,omitempty"`
	// Discarded is nil if the command had no private directory, or if its worker is too old to
	// report discarded files.
	Discarded *Discarded `json:"discarded,omitempty"`
}

// File is a file that a command has returned. Its content is in Blob if the command succeeded, and
// in Data if it failed. Both are empty for an empty file.
type File struct {
	Name     string      `json:"name"` // ends with a slash for a directory, so that older clients do not mistake it for an empty file
	Mode     fs.FileMode `json:"mode"` // permission bits
	Modified time.Time   `json:"modified,omitzero"`
	Blob     string      `json:"blob,omitempty"` // the reference of the blob with the content, which is attached to the task
	Data     []byte      `json:"data,omitempty"`
}

// IsDir reports whether the file is a directory.
func (f File) IsDir() bool { return strings.HasSuffix(f.Name, "/") }

// Discarded describes the new and changed files that are not returned.
type Discarded struct {
	Count int      `json:"count"`
	Names []string `json:"names,omitempty"` // the names of the first few files, possibly shortened
}

// ParseFiles returns the files in a result, or none if the result is malformed. The names come from
// the worker, and are not validated.
func ParseFiles(result []byte) Files {
	var files Files
	if json.Unmarshal(result, &files) != nil {
		return Files{}
	}
	return files
}
