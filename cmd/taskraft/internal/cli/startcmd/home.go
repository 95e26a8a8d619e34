package startcmd

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kballard/go-shellquote"

	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/accesscmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/mastercmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// clusterHome is the directory in which `taskraft cluster start` keeps its data, key, tokens and
// settings. The exported fields are the settings, which are saved in settingsFile.
type clusterHome struct {
	Name     string     `json:"name"`
	Join     []string   `json:"join,omitempty"`
	KeyFile  string     `json:"key_file,omitempty"` // set if the user has provided the key
	Host     string     `json:"host,omitempty"`
	Port     int        `json:"port,omitempty"`
	Slots    int        `json:"slots,omitempty"`
	NoWorker bool       `json:"no_worker,omitempty"`
	Flags    flagValues `json:"flags,omitempty"` // forwarded to the master and the worker

	dir                  string
	isNew                bool       // settingsFile does not exist yet
	settingsWorkedBefore bool       // the master has started successfully with these settings before
	oneTime              flagValues // the flags that apply to this start only, and are not saved
}

const (
	settingsFile = "start.json"
	mastersFile  = "masters" // the last known addresses of all masters
)

func (h *clusterHome) path(name string) string { return filepath.Join(h.dir, name) }

func (h *clusterHome) keyFile() string { return cmp.Or(h.KeyFile, h.path("cluster.key")) }

// loadHome reads the settings that earlier starts have saved, and applies the flags on top of them.
func loadHome(a *app.App, f *startFlags) (*clusterHome, error) {
	h := &clusterHome{dir: cmp.Or(f.dir, a.UserDir("XDG_DATA_HOME", ".local/share")), Flags: flagValues{}, oneTime: flagValues{}}
	if h.dir == "" {
		return nil, exit.With(exit.Usage, "add --data-dir DIR", "cannot locate the data directory: HOME is not set")
	}
	saved, err := os.ReadFile(h.path(settingsFile))
	h.isNew = errors.Is(err, fs.ErrNotExist)
	if err == nil {
		err = json.Unmarshal(saved, h)
	}
	switch {
	case err != nil && !h.isNew:
		return nil, exit.With(exit.Data, "choose another --data-dir", "read %s: %w", h.path(settingsFile), err)
	case len(f.join) == 0:
	case !h.isNew && len(h.Join) == 0 && h.hasData():
		return nil, exit.With(exit.Conflict, "leave out --join, or use --peers if the masters' addresses have changed; to join another cluster, move that directory away or choose another --data-dir", "%s belongs to %s, the first master of a cluster", h.dir, h.Name)
	case cmp.Or(a.Config.KeyFile, h.KeyFile) == "":
		return nil, exit.With(exit.Usage, "copy cluster.key from the first machine, and add --cluster-key-file cluster.key", "--join needs the cluster's key")
	default:
		h.Join = f.join
	}
	h.Name = cmp.Or(f.name, h.Name, shortHostname())
	if settings.Match("a name", mastercmd.NamePattern)(h.Name) != nil {
		return nil, exit.With(exit.Usage, "add --name n1", "the host name %q is not valid as the name of a master", h.Name)
	}
	if a.Config.KeyFile != "" {
		if _, err := accesscmd.ReadKeys(a); err != nil {
			return nil, err
		}
		if h.KeyFile, err = filepath.Abs(a.Config.KeyFile); err != nil {
			return nil, err
		}
	}
	h.Host = cmp.Or(f.host, h.Host)
	h.Port = cmp.Or(f.port, h.Port)
	h.Slots = cmp.Or(f.slots, h.Slots)
	h.NoWorker = f.noWorker || (h.NoWorker && f.slots == 0)
	h.mergeFlags(f.forwarded)
	if err := h.checkLostData(); err != nil {
		return nil, err
	}
	if len(h.Flags) > 0 {
		a.Info("using %s", shellquote.Join(h.Flags.args()...))
	}
	current, err := json.Marshal(h)
	h.settingsWorkedBefore = h.hasBeenUp() && bytes.Equal(current, bytes.TrimSpace(saved))
	return h, err
}

// mergeFlags adds forwarded flags to the saved flags. A flag with a nil value is removed, and
// one-time flags are kept separately.
func (h *clusterHome) mergeFlags(given flagValues) {
	for flag, texts := range given {
		switch {
		case slices.Contains(oneTimeFlags, flag):
			h.oneTime[flag] = texts
		case texts == nil:
			delete(h.Flags, flag)
		default:
			h.Flags[flag] = texts
		}
	}
}

func (h *clusterHome) hasData() bool {
	files, _ := os.ReadDir(h.path("data")) // the master reports an unreadable directory
	return len(files) > 0
}

// checkLostData returns an error if the founding master of a cluster with several masters has lost
// its data. Starting that master would found a second cluster.
func (h *clusterHome) checkLostData() error {
	saved, _ := os.ReadFile(h.path(mastersFile)) // absent before the first start
	masters := strings.TrimSpace(string(saved))
	if !strings.Contains(masters, ",") || h.hasData() || len(h.Join) > 0 || h.oneTime.get("peers") != "" {
		return nil
	}
	rejoin := shellquote.Join("--rejoin", "--join", masters, "--cluster-key-file", h.keyFile())
	hint := fmt.Sprintf("add %s; to start a new cluster instead, delete %s", rejoin, h.path(mastersFile))
	return exit.With(exit.Data, hint, "%s has lost its data, and its cluster has other masters", h.Name)
}

// hasBeenUp reports whether an earlier start got far enough to issue the admin token.
func (h *clusterHome) hasBeenUp() bool {
	_, err := os.Stat(h.path(adminTokenFile))
	return err == nil
}

func (h *clusterHome) joinsRemotely() bool {
	return slices.ContainsFunc(h.Join, func(addr string) bool { return !settings.IsLoopback(addr) })
}

// masterExitHint returns the hint to print when the master has exited. Even a failed first start
// records the master's name in its data directory.
func (h *clusterHome) masterExitHint() string {
	if !h.hasBeenUp() && len(h.Join) > 0 {
		return "the log lines above show why; to start with another --name or without --join, also choose another --data-dir"
	}
	return "the log lines above show why"
}

func (h *clusterHome) create() error {
	if !h.isNew {
		return nil
	}
	if err := os.MkdirAll(h.dir, 0o700); err != nil {
		return err
	}
	if h.KeyFile == "" {
		if _, err := trust.WriteKey(h.keyFile()); err != nil && !errors.Is(err, fs.ErrExist) {
			return fmt.Errorf("write the key: %w", err)
		}
	}
	return h.save()
}

func (h *clusterHome) save() error {
	text, err := json.Marshal(h)
	if err != nil {
		return err
	}
	return h.writeFile(settingsFile, string(text))
}

// writeFile atomically replaces a file in the directory with one line. Only the current user can
// read the file.
func (h *clusterHome) writeFile(name, line string) error {
	next := h.path(name + ".new")
	_ = os.Remove(next) // a crash may have left the file behind
	if err := trust.WriteSecret(next, line+"\n"); err != nil {
		return err
	}
	if err := os.Rename(next, h.path(name)); err != nil {
		return err
	}
	return datadir.SyncDir(h.dir)
}

func shortHostname() string {
	host, _ := os.Hostname() // the caller rejects an empty name
	host, _, _ = strings.Cut(strings.ToLower(host), ".")
	return host
}
