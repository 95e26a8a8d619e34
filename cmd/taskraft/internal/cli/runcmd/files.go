package runcmd

import (
	"bytes"
	"cmp"
	"crypto/sha512"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/internal/command/cmdpayload"
	"github.com/taskraft/taskraft/internal/input/argsource"
	"github.com/taskraft/taskraft/internal/input/placeholder"
)

// fileFlags holds the flags that name the files which a run sends to the workers and fetches back.
type fileFlags struct {
	base, transfer, returned []string
	returnDir                string
}

func (f *fileFlags) rows() settings.Table {
	return settings.Table{
		{Flag: "basefile", Arg: "FILE", List: true, Whole: true, Value: settings.List(&f.base, nil), Doc: "send this file with every task; may be repeated", Example: "convert.sh"},
		{Flag: "transferfile", Arg: "FILE", List: true, Whole: true, Value: settings.List(&f.transfer, nil), Doc: "send this file with its task; may have placeholders; may be repeated", Example: "{}"},
		{Flag: "return", Arg: "FILE", List: true, Whole: true, Value: settings.List(&f.returned, nil), Doc: "fetch this file or directory when its task has finished; write DIR/ if several tasks return it; may have placeholders; may be repeated", Example: "{.}.png"},
		{Flag: "return-dir", Arg: "DIR", Value: settings.Path(&f.returnDir), Doc: "directory that receives the returned files (default the current directory)"},
	}
}

func (f *fileFlags) hasFiles() bool { return len(f.base)+len(f.transfer)+len(f.returned) > 0 }

// nameTemplate parses all file names of --transferfile and --return as one template, so that the
// caller can find out which placeholders they use.
func (f *fileFlags) nameTemplate(replace string) *placeholder.Template {
	return placeholder.Parse(placeholder.Command{Dir: strings.Join(slices.Concat(f.transfer, f.returned), " ")}, placeholder.Options{Replace: replace})
}

// fileLister determines, for each input of a run in turn, which files its task sends to the worker
// and which it returns. It validates them, and reads each file only once.
type fileLister struct {
	flags         *runFlags
	entriesByName map[string]cmdpayload.File
	cwd           string

	// The keys of the two maps below are paths with symbolic links resolved, because a link gives a
	// file a second name.
	sources  map[string]string // maps a file to the name under which it is transferred
	returned map[string]int    // maps a file to the number of the input whose task returns it
}

func newFileLister(f *runFlags, cwd string) *fileLister {
	return &fileLister{flags: f, cwd: cwd, entriesByName: make(map[string]cmdpayload.File), sources: make(map[string]string), returned: make(map[string]int)}
}

// realPath returns an absolute path. It resolves symbolic links if the file exists.
func (l *fileLister) realPath(name string) string {
	if !filepath.IsAbs(name) {
		name = filepath.Join(l.cwd, name)
	}
	resolved, _ := filepath.EvalSymlinks(name)
	return cmp.Or(resolved, name)
}

// list returns the files to transfer for an input, and the names of the files to fetch back. number
// is the input's position, from 1.
func (l *fileLister) list(in argsource.Input, number int) (files []cmdpayload.File, returned []string, err error) {
	base, errBase := cleanNames("basefile", slices.Clone(l.flags.files.base))
	perTask, errPerTask := l.expand("transferfile", l.flags.files.transfer, in, number)
	returned, err = l.expand("return", l.flags.files.returned, in, number)
	withSlash := slices.DeleteFunc(slices.Clone(l.flags.files.returned), func(text string) bool { return !strings.HasSuffix(text, "/") })
	directories, errDirectories := l.expand("return", withSlash, in, number)
	if err := cmp.Or(errBase, errPerTask, err, errDirectories); err != nil {
		return nil, nil, err
	}
	for _, name := range returned {
		local := l.realPath(filepath.Join(l.flags.files.returnDir, name))
		if info, err := os.Stat(local); (err == nil && info.IsDir()) || slices.Contains(directories, name) {
			continue // several tasks may return a directory, and their files are merged
		}
		if other := l.returned[local]; other != 0 {
			return nil, nil, fmt.Errorf("--return: input %d also returns %s: make the name unique, for example with {#}, or end it with / if it is a directory", other, name)
		}
		l.returned[local] = number
		if l.sources[local] != "" {
			return nil, nil, overwriteError(l.sources[local])
		}
	}
	perTask = slices.DeleteFunc(perTask, func(name string) bool { return slices.Contains(base, name) })
	for i, name := range append(base, perTask...) {
		f, err := l.loadEntry(name, i < len(base))
		if err != nil {
			return nil, nil, err
		}
		files = append(files, f)
	}
	return files, returned, nil
}

// overwriteError returns the error for a returned file that would overwrite a transferred one. Such
// a run could not be resumed, because its inputs would have changed.
func overwriteError(name string) error {
	return fmt.Errorf("--return would overwrite the transferred file %s: choose another --return-dir", name)
}

func (l *fileLister) expand(flag string, texts []string, in argsource.Input, number int) (all []string, _ error) {
	for _, text := range texts {
		names, err := placeholder.ExpandNames(text, l.flags.customPlaceholder, in, number, l.flags.inputs.maxArgs > 1)
		if err == nil && len(names) == 0 && number == 1 {
			err = fmt.Errorf("there is no value for %s", text)
		}
		if err != nil {
			return nil, fmt.Errorf("--%s: %w", flag, err)
		}
		all = append(all, names...)
	}
	return cleanNames(flag, all)
}

func cleanNames(flag string, names []string) ([]string, error) {
	for i, name := range names {
		name = filepath.ToSlash(name)
		if !slices.Contains(strings.Split(name, "/"), "..") { // path.Clean would misinterpret .. after a symbolic link
			names[i] = path.Clean(name)
		}
		if err := cmdpayload.CheckName(names[i]); err != nil {
			return nil, fmt.Errorf("--%s %w", flag, err)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// loadEntry reads a file to transfer, and returns its entry for the payload. A file from
// --basefile, which is sent with every task, also gets a key under which workers cache it.
func (l *fileLister) loadEntry(name string, isBaseFile bool) (cmdpayload.File, error) {
	f, known := l.entriesByName[name]
	if known {
		return f, nil
	}
	source := l.realPath(name)
	l.sources[source] = name
	if l.returned[source] != 0 {
		return f, overwriteError(name)
	}
	data, info, err := cmdpayload.ReadFile(os.OpenFile, name)
	if err != nil {
		return f, fmt.Errorf("transfer a file: %w", err)
	}
	f = cmdpayload.File{Name: name, Mode: info.Mode().Perm(), Blob: blobRef(data)}
	if runtime.GOOS == "windows" && bytes.HasPrefix(data, []byte("#!")) { // Windows has no executable bit
		f.Mode |= 0o111
	}
	if isBaseFile {
		f.Cache = fmt.Sprintf("%.16x", sha512.Sum512(data))
	}
	l.entriesByName[name] = f
	return f, nil
}

// blobRef returns the blob reference of a file's content, or "" if the file is empty.
func blobRef(data []byte) string {
	if len(data) == 0 {
		return ""
	}
	return blobref.Of(data)
}

// checkTransferred rejects a program with a relative path that is not among the transferred files,
// or is not executable.
func checkTransferred(p *cmdpayload.Payload) error {
	program := p.Argv[0]
	i := slices.IndexFunc(p.Files, func(f cmdpayload.File) bool { return f.Name == path.Clean(program) })
	switch {
	case path.IsAbs(program) || filepath.IsAbs(program) || !strings.Contains(program, "/"):
	case i < 0:
		return fmt.Errorf("%s is not among the transferred files: add --basefile %[1]s, or give its absolute path on the workers", program)
	case p.Files[i].Mode&0o100 == 0 && runtime.GOOS != "windows":
		return fmt.Errorf("%s is not executable: run chmod +x %[1]s", program)
	}
	return nil
}

// fillerAttachment is the content of a dummy attachment for a task that would otherwise have none.
// The masters avoid workers that are too old to transfer files only if a task has an attachment.
const fillerAttachment = "\n"

// attachmentRefs returns the distinct blob references that a task with these files must attach.
func attachmentRefs(files []cmdpayload.File) (refs []string) {
	for _, f := range files {
		if f.Blob != "" && !slices.Contains(refs, f.Blob) {
			refs = append(refs, f.Blob)
		}
	}
	if refs == nil {
		return []string{blobRef([]byte(fillerAttachment))}
	}
	return refs
}
