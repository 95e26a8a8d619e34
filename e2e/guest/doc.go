// Command guest implements make guest. It installs the Debian package in a virtual machine with a
// real kernel, systemd and ext4, and no network device. Under load, it then injects crashes, OOM
// kills, a clock step, reboots and power cuts. After each fault the cluster must recover without an
// operator, and with every acknowledged task.
//
// scripts/guest.sh builds the disk. inside.sh has the steps that run in the guest. The guest
// reports its acknowledged tasks through a serial port, so that this list does not depend on its
// disk.
package main
