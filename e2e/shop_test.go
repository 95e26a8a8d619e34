package e2e

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
)

// TestShopThroughKills buys from examples/shop in a browser. During every second click, the shop's
// worker or the leader is killed.
func TestShopThroughKills(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	ctx := withTimeout(t, 5*time.Minute)
	dir, err := os.MkdirTemp(scratchDir, "shop-")
	must(t, err)
	program := filepath.Join(dir, "shop")
	must(t, goBuild(ctx, "./examples/shop", program))
	start := func(name string, args ...string) *localcluster.Process {
		args = append(args, "-masters", strings.Join(c.Addrs(), ","))
		p, err := localcluster.Start(localcluster.Spec{Name: name, Path: program, Log: filepath.Join(dir, name+".log"), Args: args})
		must(t, err)
		t.Cleanup(func() { _ = p.Kill() })
		return p
	}
	ports, err := localcluster.FreePorts(1)
	must(t, err)
	addr := fmt.Sprint("127.0.0.1:", ports[0])
	start("pages", "-listen", addr)
	worker := start("worker", "-work", "-id", "shop")
	must(t, localcluster.Poll(ctx, 20*time.Millisecond, "the shop to listen", func() bool {
		conn, err := net.Dial("tcp", addr)
		return err == nil && conn.Close() == nil
	}))
	kills := []func(){
		func() {
			must(t, worker.Kill())
			worker = start("worker", "-work", "-id", "shop")
		},
		func() {
			leader, err := c.Leader(ctx)
			must(t, err)
			must(t, leader.Kill())
			must(t, leader.Start())
		},
	}

	b := newBrowser(t, 800, 600)
	b.open("http://" + addr)
	b.clickButton("Check out")
	b.waitForText("#message", "the cart is empty")
	const items = 24 // enough steps that the worker starts to keep the handler alive
	for n := 1; n <= items; n++ {
		// Vary the click's delay, so that the kills hit every stage of a request.
		evalJS[bool](b, fmt.Sprintf(`window.old = true; setTimeout(() => document.querySelector("button").click(), %d); true`, n%8*3))
		if n%2 == 0 {
			kills[n/2%2]()
		}
		b.waitUntil(`!window.old && document.readyState === "complete"`)
		text := evalJS[string](b, "document.body.innerText")
		if !strings.Contains(text, fmt.Sprintf("Added tea as item %d.", n)) || !strings.Contains(text, fmt.Sprintf("%d in your cart", n)) {
			t.Fatal(invariant.Violation("S55", "click %d shows %q", n, text))
		}
	}
	b.clickButton("Check out")
	b.waitForText("#message", fmt.Sprintf("Thank you: %d items", items))
	for _, kill := range kills {
		kill()
	}
	b.waitForText("#status", "shipped")

	must(t, worker.Kill())
	b.open(evalJS[string](b, "location.origin + location.pathname"))
	b.waitForText("#status", "shipped")
}
