package mastercmd

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kballard/go-shellquote"

	"github.com/taskraft/taskraft/internal/explain/healthcheck"
)

const masterUnit = "taskraft-master"

// unitProperties are the effective settings of a systemd unit, including its drop-ins.
type unitProperties map[string]string

// diagnoseService reports the directories that the master could not write to under its systemd
// unit. The finding is only a note unless the unit uses configFile, because the master may be meant
// to run in another way.
func diagnoseService(ctx context.Context, f *healthcheck.List, m *masterConfig, configFile string) {
	output, err := exec.CommandContext(ctx, "systemctl", "show", masterUnit).Output()
	unit := parseProperties(string(output))
	if err != nil || unit["LoadState"] != "loaded" {
		return
	}
	severity := healthcheck.Note
	if configFile != "" && unit.usesFile(configFile) {
		severity = healthcheck.Problem
	}
	for _, dir := range []string{m.dataDir, m.backups.location} {
		if !filepath.IsAbs(dir) {
			continue
		}
		if cause, advice := unit.explainUnwritable(ctx, realPath(dir)); cause != "" {
			f.Add(severity, "service", dir, advice, "is not writable for the service %s: %s", masterUnit, cause)
		}
	}
}

func parseProperties(output string) unitProperties {
	unit := unitProperties{}
	for line := range strings.Lines(output) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		unit[name] = value
	}
	return unit
}

// usesFile reports whether the unit's command line or environment names a file.
func (u unitProperties) usesFile(file string) bool {
	words := strings.FieldsFunc(u["ExecStart"]+" "+u["Environment"], func(r rune) bool { return r == ' ' || r == '=' })
	return slices.ContainsFunc(words, func(word string) bool { return filepath.IsAbs(word) && realPath(word) == realPath(file) })
}

// explainUnwritable returns why the unit cannot write to dir and what to do, or two empty strings.
func (u unitProperties) explainUnwritable(ctx context.Context, dir string) (cause, advice string) {
	const elsewhere = "use /var/lib/taskraft, or a directory under /srv or /mnt"
	switch {
	case u.propertyIncludesDir("StateDirectory", "/var/lib", dir), u.propertyIncludesDir("LogsDirectory", "/var/log", dir):
		return "", "" // systemd creates dir for the unit's user
	case u.propertyIncludesDir("BindPaths", "/", dir):
		// A bind mount gives the unit another directory at this path, so dir itself does not
		// matter.
		return "", ""
	case (u["ProtectHome"] == "yes" || u["ProtectHome"] == "tmpfs") && isUnder(dir, "/home", "/root", "/run/user"):
		return "ProtectHome= hides it", elsewhere
	case u["PrivateTmp"] == "yes" && isUnder(dir, "/tmp", "/var/tmp"):
		return "PrivateTmp= replaces it with a directory that is deleted at every stop", elsewhere
	case u["ProtectSystem"] == "strict" && !u.propertyIncludesDir("ReadWritePaths", "/", dir):
		quoted := shellquote.Join(dir)
		return "ProtectSystem=strict makes it read-only",
			"run systemctl edit " + masterUnit + ", and add RequiresMountsFor=" + quoted + " under [Unit] and ReadWritePaths=" + quoted + " under [Service]"
	case u.userLacksWriteAccess(ctx, dir):
		return "the user " + u["User"] + " has no permission", shellquote.Join("install", "-d", "-m", "700", "-o", u["User"], dir)
	}
	return "", ""
}

// propertyIncludesDir reports whether dir is under one of a property's paths, which are relative to base.
func (u unitProperties) propertyIncludesDir(property, base, dir string) bool {
	entries, _ := shellquote.Split(u[property]) // systemctl's output has balanced quotes
	for _, entry := range entries {
		for path := range strings.SplitSeq(strings.TrimLeft(entry, "-+"), ":") {
			if path != "" && isUnder(dir, filepath.Join(base, path)) {
				return true
			}
		}
	}
	return false
}

// userLacksWriteAccess reports whether the unit's user can neither write to dir nor create it. The check
// needs root, and returns false for other users.
func (u unitProperties) userLacksWriteAccess(ctx context.Context, dir string) bool {
	if _, err := os.Stat(dir); errors.Is(err, os.ErrNotExist) {
		dir = filepath.Dir(dir)
	}
	return exec.CommandContext(ctx, "runuser", "-u", u["User"], "--", "test", "!", "-w", dir).Run() == nil
}

func isUnder(dir string, roots ...string) bool {
	return slices.ContainsFunc(roots, func(root string) bool {
		rest, err := filepath.Rel(realPath(root), dir)
		return err == nil && filepath.IsLocal(rest)
	})
}

// realPath returns an absolute path with the links in its existing part resolved.
func realPath(path string) string {
	abs, err := filepath.Abs(path)
	if err != nil || abs == "/" {
		return path
	}
	if resolved, err := filepath.EvalSymlinks(abs); err == nil {
		return resolved
	}
	return filepath.Join(realPath(filepath.Dir(abs)), filepath.Base(abs))
}
