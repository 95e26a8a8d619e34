package command

import (
	"fmt"
	"io/fs"
	"slices"

	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/internal/command/cmdpayload"
	"github.com/taskraft/taskraft/internal/command/commandresult"
)

// maxDiscardedNames limits how many discarded files a result lists by name.
const maxDiscardedNames = 10

// listDiscarded finds the files that a command has created or changed in its working directory, and that are not returned.
// A directory that cannot be read counts as one file.
func listDiscarded(p *payload, ws workspace, returned []commandresult.File) *commandresult.Discarded {
	discarded := new(commandresult.Discarded)
	_ = fs.WalkDir(ws.work.FS(), ".", func(name string, entry fs.DirEntry, err error) error { // the callback returns no error
		isReturned := slices.ContainsFunc(returned, func(f commandresult.File) bool { return f.Name == name })
		if err == nil && (entry.IsDir() || isReturned || isUnchanged(p, ws, name)) {
			return nil
		}
		discarded.Count++
		if len(discarded.Names) < maxDiscardedNames {
			discarded.Names = append(discarded.Names, fmt.Sprintf("%.200s", name))
		}
		return nil
	})
	return discarded
}

// isUnchanged reports whether a file came with the task, and still has that content.
func isUnchanged(p *payload, ws workspace, name string) bool {
	i := slices.IndexFunc(p.Files, func(f cmdpayload.File) bool { return f.Name == name })
	if i < 0 {
		return false
	}
	sent := p.Files[i]
	info, err := ws.work.Lstat(name)
	switch {
	case err != nil || !info.Mode().IsRegular() || info.Size() != int64(blobref.Size(sent.Blob)):
		return false
	case sent.Blob == "":
		return true
	case sent.Cache != "" && info.ModTime().Equal(ws.stagedModTime): // hashing a cached file for each task would defeat the cache
		return true
	}
	data, _, err := cmdpayload.ReadFile(ws.work.OpenFile, name)
	return err == nil && blobref.Of(data) == sent.Blob
}
