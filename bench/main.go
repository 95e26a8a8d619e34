package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"github.com/taskraft/taskraft/bench/peer"
	"github.com/taskraft/taskraft/bench/sdk"
	"github.com/taskraft/taskraft/lab/netspace"
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == peer.NATSServerCommand {
		if err := peer.RunNATSServer(os.Args[2:]); err != nil {
			fmt.Fprintln(os.Stderr, "nats-server:", err)
			os.Exit(1)
		}
		return
	}
	o, err := parseOptions(os.Args[1:])
	if errors.Is(err, flag.ErrHelp) {
		return
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(2)
	}
	if slices.ContainsFunc(o.sdks, func(c sdk.Comparison) bool { return c.Isolated }) {
		enterNetworkNamespace()
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	if err := run(ctx, o); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// enterNetworkNamespace runs this program again in a network namespace that has only a loopback
// interface. It returns only in that child process. The parent exits with the child's status.
func enterNetworkNamespace() {
	if os.Getuid() != 0 { // in a user namespace the only user is root, which PostgreSQL rejects
		fmt.Fprintln(os.Stderr, "bench: -sdk workflows needs root, to create a network namespace")
		os.Exit(1)
	}
	status, ran, err := netspace.Enter()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
	if ran {
		os.Exit(status)
	}
}
