package web_test

import (
	"errors"
	"io"
	"net/url"
	"os"
	"strconv"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// kedaManifest has the fields of a KEDA manifest that deploy/kubernetes/keda.yaml uses.
type kedaManifest struct {
	APIVersion string `yaml:"apiVersion"`
	Kind       string
	Metadata   struct{ Name string }
	Spec       struct {
		SecretTargetRef []struct{ Parameter, Name, Key string } `yaml:"secretTargetRef"`
		ScaleTargetRef  struct{ Name string }                   `yaml:"scaleTargetRef"`
		MinReplicaCount int                                     `yaml:"minReplicaCount"`
		MaxReplicaCount int                                     `yaml:"maxReplicaCount"`
		PollingInterval int                                     `yaml:"pollingInterval"`
		Triggers        []struct {
			Type     string
			Metadata struct {
				URL           string
				ValueLocation string `yaml:"valueLocation"`
				TargetValue   string `yaml:"targetValue"`
				AuthMode      string `yaml:"authMode"`
			}
			AuthenticationRef struct{ Name string } `yaml:"authenticationRef"`
		}
	}
}

// The KEDA example gets a usable response from a master, and its values match those of the Helm
// chart.
func TestKEDAExampleReadsWantedSlots(t *testing.T) {
	file, err := os.Open("../../deploy/kubernetes/keda.yaml")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	byKind := map[string]kedaManifest{}
	documents := yaml.NewDecoder(file)
	documents.KnownFields(true)
	for {
		var s kedaManifest
		if err := documents.Decode(&s); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		byKind[s.Kind] = s
	}
	object, login := byKind["ScaledObject"], byKind["TriggerAuthentication"]
	trigger := object.Spec.Triggers[0]
	if trigger.AuthenticationRef.Name != login.Metadata.Name || login.Spec.SecretTargetRef[0].Parameter != "token" || trigger.Metadata.AuthMode != "bearer" {
		t.Errorf("the trigger has no token: %+v, %+v", trigger, login)
	}
	var chart struct{ Workers struct{ Slots int } }
	if text, err := os.ReadFile("../../deploy/chart/taskraft/values.yaml"); err != nil || yaml.Unmarshal(text, &chart) != nil {
		t.Fatal(err)
	}
	if trigger.Metadata.TargetValue != strconv.Itoa(chart.Workers.Slots) {
		t.Errorf("a worker counts for %s slots, and has %d", trigger.Metadata.TargetValue, chart.Workers.Slots)
	}
	target, err := url.Parse(trigger.Metadata.URL)
	if err != nil || target.Host != "taskraft.default.svc:7402" {
		t.Fatalf("KEDA asks %q, %v", trigger.Metadata.URL, err)
	}
	queue := strings.TrimPrefix(target.Path, "/v1/queues/")

	m := startMaster(t)
	wanted := func() any { return m.wantStatus(200, "GET", target.Path, "").body[trigger.Metadata.ValueLocation] }
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "`+queue+`", "delay": "1h"}`)
	if got := wanted(); got != 0.0 { // KEDA rejects a response that omits the number
		t.Errorf("with nothing to do the queue wants %#v, want the number 0", got)
	}
	m.wantStatus(201, "POST", "/v1/tasks:batch", `{"tasks": [{"queue": "`+queue+`"}, {"queue": "`+queue+`"}]}`)
	if got := wanted(); got != 2.0 {
		t.Errorf("with two tasks the queue wants %#v, want the number 2", got)
	}
}
