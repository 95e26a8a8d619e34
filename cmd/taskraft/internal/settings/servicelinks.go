package settings

import (
	"regexp"
	"strings"
)

// serviceLinkSuffix matches what follows a Service's name in the variables that Kubernetes sets.
var serviceLinkSuffix = regexp.MustCompile(`^_(SERVICE_HOST|SERVICE_PORT(_[A-Z0-9_]+)?|PORT(_\d+_(TCP|UDP|SCTP)(_PROTO|_PORT|_ADDR)?)?)$`)

// isKubernetesServiceVariable reports whether Kubernetes has set the variable key. Kubernetes describes every
// Service of a namespace to every pod, so a Service named taskraft causes variables such as
// TASKRAFT_PORT. Such variables always come with NAME_SERVICE_HOST, which distinguishes them from a
// user's mistake.
func isKubernetesServiceVariable(key string, env map[string]string) bool {
	for other := range env {
		service, isHost := strings.CutSuffix(other, "_SERVICE_HOST")
		if suffix, ok := strings.CutPrefix(key, service); isHost && ok && serviceLinkSuffix.MatchString(suffix) {
			return true
		}
	}
	return false
}
