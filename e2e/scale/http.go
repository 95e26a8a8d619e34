package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/localcluster"
)

// postConnections is the number of keep-alive connections that submit concurrently.
const postConnections = 64

// measureHTTP measures submits by POST, and how much an open dashboard slows a full load. The
// snapshot threshold is high, so that no snapshot distorts either side of the comparison.
func (b *bench) measureHTTP(ctx context.Context) error {
	return b.withCluster(ctx, 3, []string{"--snapshot-bytes", "16GiB"}, func(ctx context.Context, c *localcluster.Cluster) error {
		leader, err := c.Leader(ctx)
		if err != nil {
			return err
		}
		before := clusterUsage(c).CPU
		elapsed, err := b.runPosts(ctx, leader.HTTP)
		if err != nil {
			return err
		}
		b.reportWithTarget(fmt.Sprintf("POST /tasks, %d connections", postConnections), float64(len(elapsed))/b.measure.Seconds(), "/s", atLeast(5000))
		b.reportFigure("its p50", millis(elapsed[len(elapsed)/2]), "ms")
		b.reportFigure("its p99", millis(elapsed[len(elapsed)*99/100]), "ms")
		b.reportFigure("CPU of all masters for each", float64((clusterUsage(c).CPU-before).Microseconds())/float64(len(elapsed)), "µs")
		return b.measureDashboardCost(ctx, c)
	})
}

// runPosts submits on all connections for the measurement time, and returns the sorted latencies.
func (b *bench) runPosts(ctx context.Context, addr string) ([]time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, b.measure)
	defer cancel()
	var all []time.Duration
	var mu sync.Mutex
	var wg sync.WaitGroup
	errs := make([]error, postConnections)
	for i := range postConnections {
		wg.Go(func() {
			p, err := dialPostConn(addr)
			if err != nil {
				errs[i] = err
				return
			}
			defer p.conn.Close()
			var elapsed []time.Duration
			for errs[i] == nil && ctx.Err() == nil {
				start := time.Now()
				errs[i] = p.post()
				elapsed = append(elapsed, time.Since(start))
			}
			mu.Lock()
			defer mu.Unlock()
			all = append(all, elapsed...)
		})
	}
	wg.Wait()
	slices.Sort(all)
	return all, errors.Join(errs...)
}

// postConn is a minimal HTTP client on one connection. It does as little work as possible, because
// it shares the machine with the masters.
type postConn struct {
	conn    net.Conn
	in      *bufio.Reader
	request []byte
}

func dialPostConn(addr string) (*postConn, error) {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return nil, err
	}
	body := `{"cmd": "touch test.txt"}`
	return &postConn{conn, bufio.NewReader(conn), fmt.Appendf(nil,
		"POST /tasks HTTP/1.1\r\nHost: %s\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", addr, len(body), body)}, nil
}

func (p *postConn) post() error {
	if _, err := p.conn.Write(p.request); err != nil {
		return err
	}
	resp, err := http.ReadResponse(p.in, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusCreated {
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<10))
		return fmt.Errorf("POST /tasks: %s: %s", resp.Status, text)
	}
	_, err = io.Copy(io.Discard, resp.Body)
	return err
}

// dashboardRounds is how often the load is measured both with and without a dashboard, because the
// machine's speed varies.
const dashboardRounds = 4

// measureDashboardCost measures a full load without and with an open dashboard on the leader. Each
// case goes first equally often, because the state keeps growing.
func (b *bench) measureDashboardCost(ctx context.Context, c *localcluster.Cluster) error {
	leader, err := c.Leader(ctx)
	if err != nil {
		return err
	}
	var withoutPage, withPage float64
	for round := range dashboardRounds {
		for turn := range 2 {
			if round%2 == turn {
				o, err := b.runLoad(ctx, c, b.batchedLoad(c))
				if err != nil {
					return err
				}
				withoutPage += o.perSecond / dashboardRounds
				continue
			}
			o, err := b.runLoadWithDashboard(ctx, c, leader.HTTP)
			if err != nil {
				return err
			}
			withPage += o.perSecond / dashboardRounds
		}
	}
	b.reportFigure("lifecycles/s without a dashboard", withoutPage, "/s")
	b.reportFigure("lifecycles/s with one open", withPage, "/s")
	b.reportWithTarget("what it costs", 100*(1-withPage/withoutPage), "%", atMost(3))
	return nil
}

// runLoadWithDashboard measures a full load while a dashboard is open at addr.
func (b *bench) runLoadWithDashboard(ctx context.Context, c *localcluster.Cluster, addr string) (loadResult, error) {
	page, err := openPage(ctx, addr)
	if err != nil {
		return loadResult{}, err
	}
	o, err := b.runLoad(ctx, c, b.batchedLoad(c))
	fetched, failed := page.close()
	b.logf("%d fetches of the page", fetched)
	return o, errors.Join(err, failed)
}

// dashboardPage simulates an open dashboard. Like the page's script, it listens to the stream of
// updates and fetches the page again after each update. It then pauses for four times as long as
// the fetch took.
type dashboardPage struct {
	cancel  context.CancelFunc
	running sync.WaitGroup
	fetched atomic.Int64
	err     error
}

const minRefetchDelay = 300 * time.Millisecond

func openPage(ctx context.Context, addr string) (*dashboardPage, error) {
	ctx, cancel := context.WithCancel(ctx)
	p := &dashboardPage{cancel: cancel}
	stream, err := httpGet(ctx, "http://"+addr+"/ui/live")
	if err != nil {
		cancel()
		return nil, err
	}
	news := make(chan struct{}, 1)
	p.running.Go(func() {
		defer stream.Close()
		for in := bufio.NewScanner(stream); in.Scan(); {
			if strings.HasPrefix(in.Text(), "event: news") {
				select {
				case news <- struct{}{}:
				default:
				}
			}
		}
	})
	p.running.Go(func() { p.err = p.follow(ctx, addr, news) })
	return p, nil
}

func (p *dashboardPage) follow(ctx context.Context, addr string, news <-chan struct{}) error {
	for {
		select {
		case <-news:
		case <-ctx.Done():
			return nil
		}
		startTime := time.Now()
		body, err := httpGet(ctx, "http://"+addr+"/ui/")
		if err == nil {
			_, err = io.Copy(io.Discard, body)
			body.Close()
		}
		if err != nil && ctx.Err() == nil {
			return err
		}
		p.fetched.Add(1)
		if sleep.For(ctx, max(minRefetchDelay, 4*time.Since(startTime))) != nil {
			return nil
		}
	}
}

// close stops the simulation and returns how often the page was fetched.
func (p *dashboardPage) close() (int64, error) {
	p.cancel()
	p.running.Wait()
	return p.fetched.Load(), p.err
}

func httpGet(ctx context.Context, url string) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		resp.Body.Close()
		return nil, fmt.Errorf("GET %s: %s", url, resp.Status)
	}
	return resp.Body, nil
}
