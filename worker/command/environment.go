package command

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/internal/command/cmdpayload"
)

// selectEnv returns the entries of this process's environment that match names, each of which is a
// NAME or a PREFIX*. It calls missing, unless that is nil, for each name without a match.
func selectEnv(names []string, missing func(name string)) []string {
	var env []string
	for _, name := range names {
		before := len(env)
		prefix, isPrefix := strings.CutSuffix(name, "*")
		for _, kv := range os.Environ() {
			key, _, _ := strings.Cut(kv, "=")
			if isSameVariable(key, name) || (isPrefix && strings.HasPrefix(key, prefix) && !isWorkerVariable(key)) {
				env = append(env, kv)
			}
		}
		if len(env) == before && missing != nil {
			missing(name)
		}
	}
	return slices.Clip(env)
}

// isWorkerVariable reports whether a variable describes the worker itself. Passing it on could
// reveal a secret, or mislead a command about its own task.
func isWorkerVariable(name string) bool {
	return name == "" || strings.HasPrefix(name, "TASKRAFT_") || name == "TRACEPARENT" || name == "TRACESTATE"
}

// checkRequiredEnv returns an error if env has no value for a variable that the task requires.
func checkRequiredEnv(p *payload, env []string) error {
	for name := range strings.FieldsSeq(p.Env[cmdpayload.RequiredEnvVariable]) {
		hasValue := func(variable string) bool {
			key, value, _ := strings.Cut(variable, "=")
			return isSameVariable(key, name) && value != ""
		}
		if !slices.ContainsFunc(env, hasValue) {
			return fmt.Errorf("start %s: this worker lacks $%s: add --env %[2]s", p.Argv[0], name)
		}
	}
	return nil
}
