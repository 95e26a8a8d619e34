package ingress

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"sync"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// IsolatedNetwork is a network namespace with a single loopback address, which forwards to one
// address in this process's namespace. Close it after use.
type IsolatedNetwork struct {
	Net      *os.File
	listener net.Listener
	serving  sync.WaitGroup
}

// NewIsolatedNetwork returns a namespace in which connections to addr are forwarded to target. It
// needs the permission to create namespaces, and the ip command.
func NewIsolatedNetwork(addr, target string) (*IsolatedNetwork, error) {
	ns, err := localcluster.NewNetwork()
	if err != nil {
		return nil, err
	}
	o := &IsolatedNetwork{Net: ns}
	err = localcluster.RunInNetwork(ns, func() (err error) {
		if out, err := exec.Command("ip", "link", "set", "lo", "up").CombinedOutput(); err != nil {
			return fmt.Errorf("start the loopback interface: %w: %s", err, out)
		}
		o.listener, err = net.Listen("tcp", addr)
		return err
	})
	if err != nil {
		return nil, errors.Join(err, ns.Close())
	}
	o.serving.Go(func() {
		for {
			conn, err := o.listener.Accept()
			if err != nil {
				return
			}
			go forward(conn, target) // returns when the process at either end closes its connection
		}
	})
	return o, nil
}

func forward(from net.Conn, target string) {
	defer from.Close()
	to, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer to.Close()
	go func() {
		_, _ = io.Copy(to, from) // an error is treated like EOF
		_ = to.(*net.TCPConn).CloseWrite()
	}()
	_, _ = io.Copy(from, to)
}

// Close stops forwarding and releases the namespace, which is deleted once no process runs in it.
func (o *IsolatedNetwork) Close() error {
	err := o.listener.Close()
	o.serving.Wait()
	return errors.Join(err, o.Net.Close())
}
