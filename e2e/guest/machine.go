package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"time"
)

// virtualMachine is the guest, run by QEMU. Its serial ports carry the console, the steps, and the
// ids of acknowledged tasks.
type virtualMachine struct {
	dir        string        // contains the files "kernel" and "disk"
	clockAhead time.Duration // offset of the guest's hardware clock at the next boot

	qemu    *exec.Cmd
	steps   io.Writer
	replies *bufio.Scanner
}

// boot starts the guest, and returns once it accepts steps.
func (m *virtualMachine) boot(ctx context.Context) (err error) {
	m.qemu = exec.CommandContext(ctx, "qemu-system-x86_64",
		"-accel", "tcg", "-cpu", "Westmere", "-m", "1024", "-nodefaults", "-nic", "none", "-display", "none", "-no-reboot",
		"-kernel", "kernel", "-append", "root=/dev/nvme0n1 rootwait rw console=ttyS0 quiet mitigations=off systemd.getty_auto=0",
		"-drive", "file=disk,format=raw,if=none,id=disk", "-device", "nvme,drive=disk,serial=1",
		"-rtc", "base="+time.Now().UTC().Add(m.clockAhead).Format("2006-01-02T15:04:05"),
		"-chardev", "file,id=console,path=console,append=on", "-serial", "chardev:console",
		"-serial", "stdio",
		"-chardev", "file,id=acks,path=acks,append=on", "-serial", "chardev:acks")
	m.qemu.Dir = m.dir
	m.qemu.Stderr = os.Stderr
	if m.steps, err = m.qemu.StdinPipe(); err != nil {
		return err
	}
	out, err := m.qemu.StdoutPipe()
	if err != nil {
		return err
	}
	m.replies = bufio.NewScanner(out)
	if err := m.qemu.Start(); err != nil {
		return err
	}
	return m.awaitStatus("boot")
}

// runStep calls a function of inside.sh, and prints its output.
func (m *virtualMachine) runStep(step string, args ...string) error {
	if _, err := fmt.Fprintln(m.steps, step, strings.Join(args, " ")); err != nil {
		return err
	}
	return m.awaitStatus(step)
}

func (m *virtualMachine) awaitStatus(step string) error {
	for m.replies.Scan() {
		switch _, status, done := strings.Cut(m.replies.Text(), "step-status "); {
		case !done:
			fmt.Println("   ", m.replies.Text())
		case status == "0":
			return nil
		default:
			return fmt.Errorf("%s: exit status %s", step, status)
		}
	}
	return fmt.Errorf("%s: the guest has stopped", step)
}

// reboot shuts the guest down cleanly and boots it again.
func (m *virtualMachine) reboot(ctx context.Context) error {
	if _, err := fmt.Fprintln(m.steps, "systemctl reboot"); err != nil {
		return err
	}
	if err := m.qemu.Wait(); err != nil {
		return err
	}
	return m.boot(ctx)
}

// cutPower kills the guest, which loses its page cache.
func (m *virtualMachine) cutPower() {
	if m.qemu.Process != nil {
		_ = m.qemu.Process.Kill() // QEMU may have exited already
		_ = m.qemu.Wait()
	}
}
