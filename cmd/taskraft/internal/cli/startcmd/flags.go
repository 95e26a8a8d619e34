package startcmd

import (
	"cmp"
	"maps"
	"net"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/mastercmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/workercmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

// flagValues maps the name of a flag to its unparsed values.
type flagValues map[string][]string

// oneTimeFlags are not saved for later starts. The master itself stores the addresses of its peers.
var oneTimeFlags = []string{"rejoin", "peers"}

func masterSettings() settings.Table {
	return slices.Concat(mastercmd.Settings(), new(app.Config).LogRows())
}

func workerSettings() settings.Table {
	return slices.Concat(workercmd.Settings(), new(app.Config).LogRows())
}

func (v flagValues) get(flag string) string { return strings.Join(v[flag], ",") }

// filter returns a copy of v with only the flags that rows defines.
func (v flagValues) filter(rows settings.Table) flagValues {
	out := flagValues{}
	for flag, texts := range v {
		if rows.Find(flag) != nil {
			out[flag] = texts
		}
	}
	return out
}

// setDefault sets a flag that the user has not given.
func (v flagValues) setDefault(flag, text string) {
	if len(v[flag]) == 0 && text != "" {
		v[flag] = []string{text}
	}
}

// args returns a command followed by the flags.
func (v flagValues) args(command ...string) []string {
	for _, flag := range slices.Sorted(maps.Keys(v)) {
		for _, text := range v[flag] {
			command = append(command, "--"+flag+"="+text)
		}
	}
	return command
}

// masterFlags returns the flags for a master that other machines reach at host.
func (h *clusterHome) masterFlags(host string) flagValues {
	v := h.Flags.filter(masterSettings())
	maps.Copy(v, h.oneTime)
	v.setDefault("name", h.Name)
	v.setDefault("data-dir", h.path("data"))
	v.setDefault("cluster-key-file", h.keyFile())
	for n, service := range []string{"grpc", "raft", "http"} {
		port := strconv.Itoa(cmp.Or(h.Port, mastercmd.FirstPort) + n)
		v.setDefault(service+"-addr", net.JoinHostPort(mastercmd.ListenHost(host), port))
		_, port, _ = net.SplitHostPort(v.get(service + "-addr")) // the address has been validated
		v.setDefault("advertise-"+service, net.JoinHostPort(host, port))
	}
	if len(h.Join) > 0 && v.get("peers") == "" {
		v["join"] = h.Join
	} else {
		v.setDefault("peers", h.Name+"="+v.get("advertise-raft"))
	}
	return v
}

// workerFlags returns the flags for a worker that connects to masters.
func (h *clusterHome) workerFlags(masters string) flagValues {
	v := h.Flags.filter(workerSettings())
	v.setDefault("masters", masters)
	v.setDefault("token-file", h.path(workersTokenFile))
	v.setDefault("allow-command", "*")
	v.setDefault("slots", strconv.Itoa(cmp.Or(h.Slots, runtime.NumCPU())))
	return v
}

// stopTimeout returns how long a process with these flags may take to shut down.
func (v flagValues) stopTimeout() time.Duration {
	var drain time.Duration
	// If --drain-timeout is not set, parsing fails and drain stays 0. The extra minute below then
	// covers the flag's default.
	_ = settings.Duration(&drain, 0, 24*time.Hour).Set([]string{v.get("drain-timeout")})
	return time.Minute + drain
}
