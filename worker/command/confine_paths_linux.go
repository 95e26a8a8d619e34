package command

import (
	"path/filepath"
	"slices"
	"strings"
)

// allowedDevices may be read and written by every sandboxed command.
var allowedDevices = []string{"/dev/null", "/dev/zero", "/dev/full", "/dev/random", "/dev/urandom", "/dev/tty"}

// systemDirectories hold programs, their libraries, and information about the kernel. Although
// /proc is included, sandboxed commands cannot read the memory or environment of other processes.
var systemDirectories = []string{
	"/usr", "/bin", "/sbin", "/lib", "/lib32", "/lib64", "/libx32", "/nix/store",
	"/proc", "/sys/devices/system", "/sys/fs/cgroup", "/sys/kernel/mm/transparent_hugepage",
}

// systemConfigFiles are the entries of /etc that many programs read and that hold no secrets: names
// of users and hosts, certificates, and the settings of libraries, time zones, fonts and
// interpreters.
var systemConfigFiles = strings.Fields(`
	passwd group nsswitch.conf hosts host.conf hostname resolv.conf gai.conf services protocols rpc
	ssl/certs ssl/cert.pem ssl/openssl.cnf ca-certificates crypto-policies
	pki/ca-trust pki/tls/certs pki/tls/cert.pem pki/tls/openssl.cnf
	ld.so.cache ld.so.conf ld.so.conf.d ld.so.preload alternatives
	localtime timezone locale.alias locale.conf os-release lsb-release debian_version machine-id
	profile profile.d bash.bashrc inputrc terminfo login.defs shells
	gitconfig wgetrc magic magic.mime mime.types xattr.conf fonts perl python* java* ImageMagick*
`)

// systemPaths returns the paths that every sandboxed command may read and execute. The rules are
// created from these names for each command, so they also cover files that are replaced or created
// later.
func systemPaths() []string {
	var paths []string
	for _, dir := range systemDirectories {
		if target, err := filepath.EvalSymlinks(dir); err == nil && !slices.Contains(paths, target) && !strings.HasPrefix(target, "/usr/") {
			paths = append(paths, target) // /bin is in /usr on most systems
		}
	}
	for _, name := range systemConfigFiles {
		path := filepath.Join("/etc", name)
		if !strings.Contains(name, "*") {
			paths = append(paths, path)
			continue
		}
		found, _ := filepath.Glob(path) // the patterns are valid
		paths = append(paths, found...)
	}
	return paths
}
