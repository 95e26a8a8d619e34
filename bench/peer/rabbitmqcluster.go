package peer

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/taskraft/taskraft/lab/localcluster"
)

const (
	rabbitNodes = 3
	// rabbitStartTimeout allows for three Erlang VMs that boot on a small machine.
	rabbitStartTimeout = 3 * time.Minute
	// rabbitToolsDir is where scripts/install-tools.sh puts RabbitMQ and its Erlang.
	rabbitToolsDir = ".tools/rabbitmq"
)

// RabbitMQVersion returns the version of the installed RabbitMQ, or "" if there is none.
func RabbitMQVersion() string {
	found, _ := filepath.Glob(filepath.Join(rabbitToolsDir, "lib/rabbitmq/plugins/rabbit-*")) // the pattern is valid
	if len(found) == 0 {
		return ""
	}
	return strings.TrimPrefix(filepath.Base(found[0]), "rabbit-")
}

// rabbitCluster is three RabbitMQ nodes, and the port mapper (epmd) through which they find each other.
// Erlang would otherwise start a mapper that listens on all interfaces and outlives the nodes.
type rabbitCluster struct {
	epmd  daemon
	nodes []*daemon
}

func (c *rabbitCluster) start(ctx context.Context, dir string) error {
	if RabbitMQVersion() == "" {
		return fmt.Errorf("rabbitmq-server: %w", ErrUnavailable)
	}
	// The scripts of RabbitMQ change their working directory.
	bin, err := filepath.Abs(filepath.Join(rabbitToolsDir, "bin"))
	if err != nil {
		return err
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return err
	}
	var epmdPort string
	err = c.epmd.start(ctx, dir, filepath.Join(bin, "epmd"), func(port int) []string {
		epmdPort = strconv.Itoa(port)
		return []string{"-address", "127.0.0.1", "-port", epmdPort}
	})
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, ".erlang.cookie"), []byte(rand.Text()), 0o400); err != nil {
		return err
	}
	env := []string{
		"HOME=" + dir, "PATH=" + bin + string(os.PathListSeparator) + os.Getenv("PATH"),
		"ERL_EPMD_PORT=" + epmdPort, "ERL_EPMD_ADDRESS=127.0.0.1",
		"ERL_FLAGS=-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}", // also for the short-lived VMs that a node starts
		"RABBITMQ_ALLOW_INPUT=true", // makes the script replace itself with the VM
	}
	for i := range rabbitNodes {
		if err := c.startNode(dir, filepath.Join(bin, "rabbitmq-server"), rabbitNodeName(i), env); err != nil {
			return err
		}
	}
	for _, node := range c.nodes { // a node listens once it has joined the cluster
		if err := node.waitUntilListening(ctx, rabbitStartTimeout); err != nil {
			return err
		}
	}
	return nil
}

func rabbitNodeName(i int) string { return fmt.Sprintf("r%d", i+1) }

func (c *rabbitCluster) startNode(parentDir, server, name string, env []string) error {
	dir, err := mkdir(parentDir, name)
	if err != nil {
		return err
	}
	ports, err := localcluster.FreePorts(2)
	if err != nil {
		return err
	}
	node := &daemon{addr: loopbackAddr(ports[0])}
	config := "listeners.tcp.1 = " + node.addr + `
distribution.listener.interface = 127.0.0.1
quorum_queue.commands_soft_limit = 1024
log.console = true
log.file = false
cluster_formation.peer_discovery_backend = classic_config
`
	for i := range rabbitNodes {
		config += fmt.Sprintf("cluster_formation.classic_config.nodes.%d = %s@localhost\n", i+1, rabbitNodeName(i))
	}
	configFile := filepath.Join(dir, "rabbitmq.conf")
	if err := os.WriteFile(configFile, []byte(config), 0o644); err != nil {
		return err
	}
	node.process, err = localcluster.Start(localcluster.Spec{
		Name: name, Path: server, Args: []string{"-noinput"}, Dir: dir, Log: filepath.Join(dir, "log"),
		Env: slices.Concat(env, []string{
			"RABBITMQ_NODENAME=" + name + "@localhost", "RABBITMQ_DIST_PORT=" + strconv.Itoa(ports[1]),
			"RABBITMQ_CONFIG_FILE=" + configFile, "RABBITMQ_MNESIA_BASE=" + dir, "RABBITMQ_LOG_BASE=" + dir,
			"RABBITMQ_ENABLED_PLUGINS_FILE=" + filepath.Join(dir, "enabled_plugins"),
		}),
	})
	if err == nil {
		c.nodes = append(c.nodes, node)
	}
	return err
}

// dial connects to a node as the default user, who is allowed only on loopback.
func (c *rabbitCluster) dial(node int) (*amqp.Connection, error) {
	conn, err := amqp.Dial("amqp://guest:guest@" + c.nodes[node].addr)
	if err != nil {
		return nil, fmt.Errorf("connect to RabbitMQ: %w", err)
	}
	return conn, nil
}

func (c *rabbitCluster) PIDs() (pids []int) {
	for _, node := range c.nodes {
		pids = append(pids, node.process.PID())
	}
	return pids
}

// stop kills the nodes, because their data is no longer needed. Their helper processes exit when
// their pipes close.
func (c *rabbitCluster) stop() error {
	var errs []error
	for _, node := range c.nodes {
		if node.process.Running() {
			errs = append(errs, node.process.Kill())
		}
	}
	return errors.Join(append(errs, c.epmd.stop())...)
}
