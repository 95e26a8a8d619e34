package cli

import (
	"runtime/debug"
	"testing"
)

func TestVersionFromBuildInfo(t *testing.T) {
	setting := func(pairs ...string) (s []debug.BuildSetting) {
		for i := 0; i < len(pairs); i += 2 {
			s = append(s, debug.BuildSetting{Key: pairs[i], Value: pairs[i+1]})
		}
		return s
	}
	const revision = "0b5320a1c6d2f3e4a5b6c7d8e9f0a1b2c3d4e5f6"
	for _, c := range []struct {
		name   string
		module string
		set    []debug.BuildSetting
		want   string
	}{
		{"installed", "v1.4.2", nil, "v1.4.2"},
		{"built from a commit", "v1.4.3-0.20261222024352-0b5320a1c6d2+dirty", setting("vcs.revision", revision), "v1.4.3-0.20261222024352-0b5320a1c6d2+dirty"},
		{"without a module version", "(devel)", setting("vcs.revision", revision, "vcs.modified", "false"), "0b5320a1c6d2"},
		{"changed since", "(devel)", setting("vcs.revision", revision, "vcs.modified", "true"), "0b5320a1c6d2-dirty"},
		{"nothing known", "", nil, "dev"},
	} {
		if got := versionFromBuildInfo(&debug.BuildInfo{Main: debug.Module{Version: c.module}, Settings: c.set}); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}
