package clustercmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/survey"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxBundleFileBytes limits the size of each file that is fetched from a master.
const maxBundleFileBytes = 64 << 20

// masterFilePaths maps the files that are fetched from each master to their HTTP paths. The CPU
// profile is fetched separately.
var masterFilePaths = map[string]string{
	"settings.json":  "/debug/settings",
	"log.jsonl":      "/debug/log",
	"metrics.txt":    "/metrics",
	"goroutines.txt": "/debug/pprof/goroutine?debug=1",
	"heap.pprof":     "/debug/pprof/heap",
}

// collectBundle gathers the diagnostics of the cluster and of each master. It tolerates failures as
// long as one master responds, because a bundle is needed most when parts of the cluster are down.
func collectBundle(ctx context.Context, a *app.App, c *client.Client, cpu time.Duration) (*bundle, error) {
	view := survey.Collect(ctx, a, c)
	if !slices.ContainsFunc(view.Masters, func(m *survey.Master) bool { return m.Reachable }) {
		if err := cmp.Or(ctx.Err(), survey.CheckTrust(ctx, c)); err != nil {
			return nil, err
		}
		return nil, exit.With(exit.NoLeader, "taskraft cluster status\nread the masters' logs on their machines", "no master responds")
	}
	scheme, httpClient, err := a.HTTPClient(false)
	if err != nil {
		return nil, err
	}
	b := newBundle()
	members := collectCluster(ctx, a, c, view, b)
	seconds := (cpu + time.Second - 1) / time.Second
	if seconds > 0 {
		a.Info("profiling for %ds", seconds)
	}
	var wg sync.WaitGroup
	for _, m := range view.Masters {
		dir := "master-" + url.PathEscape(cmp.Or(m.Name, m.Address)) + "/"
		i := slices.IndexFunc(members, func(member *taskraftv1.Member) bool { return member.GetName() == m.Name })
		switch {
		case !m.Reachable:
			b.add(dir, nil, fmt.Errorf("%s: %s", m.Address, m.Error))
		case i < 0 || members[i].GetHttp() == "":
			b.add(dir, nil, errors.New("the list of members has no HTTP address for it"))
		default:
			source := masterSource{httpClient, scheme + "://" + members[i].GetHttp(), a.Config.CallTimeout}
			wg.Go(func() { source.collect(ctx, b, dir, seconds*time.Second) })
		}
	}
	wg.Wait()
	return b, ctx.Err()
}

// collectCluster adds the files about the whole cluster, and returns its members.
func collectCluster(ctx context.Context, a *app.App, c *client.Client, view *survey.Cluster, b *bundle) []*taskraftv1.Member {
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	b.add("cli-version.txt", []byte(a.Version+"\n"), nil)
	b.addJSON("status.json", view, nil)
	members, err := c.Members(ctx)
	addMessages(b, "members.json", members, err)
	queues, err := c.Queues(ctx, client.WithStale())
	addMessages(b, "queues.json", queues, err)
	var workers []*taskraftv1.Worker
	if err = errors.New("the cluster has no leader"); view.Leader != "" {
		workers, err = c.Workers(ctx, false)
	}
	addMessages(b, "workers.json", workers, err)
	health := checkHealth(view, view.Examine(ctx, c), workers, new(app.DeniedReads))
	health.CheckQueues(queues)
	b.addJSON("health.json", health, nil)
	return members
}

func (b *bundle) addJSON(name string, v any, err error) {
	var text []byte
	if err == nil {
		text, err = json.MarshalIndent(v, "", "  ")
	}
	b.add(name, append(text, '\n'), err)
}

func addMessages[M proto.Message](b *bundle, name string, messages []M, err error) {
	list := make([]json.RawMessage, len(messages))
	for i, m := range messages {
		list[i], _ = show.Marshal(m) // the API's messages always marshal
	}
	b.addJSON(name, list, err)
}

// masterSource is one master's HTTP port.
type masterSource struct {
	client  *http.Client
	base    string
	timeout time.Duration
}

// collect fetches all files concurrently, so that a master that hangs costs only one timeout.
func (s masterSource) collect(ctx context.Context, b *bundle, dir string, cpu time.Duration) {
	var wg sync.WaitGroup
	fetch := func(name, path string, timeout time.Duration) {
		wg.Go(func() {
			data, err := s.get(ctx, path, timeout)
			b.add(dir+name, data, err)
		})
	}
	for name, path := range masterFilePaths {
		fetch(name, path, s.timeout)
	}
	if cpu > 0 {
		fetch("cpu.pprof", fmt.Sprintf("/debug/pprof/profile?seconds=%.0f", cpu.Seconds()), cpu+s.timeout)
	}
	wg.Wait()
}

func (s masterSource) get(ctx context.Context, path string, timeout time.Duration) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.base+path, nil)
	if err != nil {
		return nil, err
	}
	resp, err := s.client.Do(req)
	if u, ok := errors.AsType[*url.Error](err); ok {
		return nil, fmt.Errorf("%s: %w", s.base, u.Err)
	} else if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(io.LimitReader(resp.Body, maxBundleFileBytes+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s: %w", s.base, err)
	case len(data) > maxBundleFileBytes:
		return nil, errors.New("larger than 64 MiB")
	case resp.StatusCode == http.StatusNotFound:
		return nil, errors.New("this master's version does not provide it")
	case resp.StatusCode != http.StatusOK:
		var p struct{ Detail string }
		_ = json.Unmarshal(data, &p) // a proxy's response has no detail
		return nil, errors.New(cmp.Or(p.Detail, resp.Status))
	}
	return data, nil
}
