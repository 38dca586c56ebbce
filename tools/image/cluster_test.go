package main

import (
	"cmp"
	"encoding/json"
	"io"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// An object is the part of a Kubernetes object that the test looks at.
type object struct {
	Kind     string
	Metadata struct{ Name string }
	Rules    []struct{ Resources, Verbs []string }
	Data     map[string]string
	Spec     struct {
		ServiceName string `yaml:"serviceName"`
		Replicas    int
		Selector    map[string]any
		Template    struct {
			Metadata struct{ Labels map[string]any }
			Spec     struct {
				Account    string `yaml:"serviceAccountName"`
				Containers []struct {
					Env []struct{ Name, Value string }
				}
			}
		}
	}
}

// TestClusterManifests checks that the objects of the cluster in docs/guides/container.md fit together, and that they
// describe the pods that TestContainerCluster of internal/test/crash starts.
func TestClusterManifests(t *testing.T) {
	all := clusterObjects(t)
	pods, service := all["StatefulSet"], all["Service"]
	template := pods.Spec.Template
	if !slices.Equal(all["Role"].Rules[0].Resources, []string{"endpoints"}) ||
		template.Spec.Account != all["ServiceAccount"].Metadata.Name ||
		pods.Spec.ServiceName != service.Metadata.Name ||
		!maps.Equal(service.Spec.Selector, template.Metadata.Labels) {
		t.Error("the objects do not fit together")
	}

	type statefulSet struct {
		Name, Settings string
		Replicas       int
		Env            []string
	}
	documented := statefulSet{pods.Metadata.Name, all["ConfigMap"].Data["rabbitmq.conf"], pods.Spec.Replicas, nil}
	for _, v := range template.Spec.Containers[0].Env {
		documented.Env = append(documented.Env, v.Name+"="+cmp.Or(v.Value, "a secret"))
	}
	const file = "../../internal/test/crash/testdata/statefulset.json"
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var started statefulSet
	if err := json.Unmarshal(text, &started); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(documented, started) {
		t.Errorf("docs/guides/container.md has\n%#v\nand %s has\n%#v", documented, file, started)
	}
}

// clusterObjects returns the objects of the cluster in docs/guides/container.md, by their kinds.
func clusterObjects(t *testing.T) map[string]object {
	page, err := os.ReadFile("../../docs/guides/container.md")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(page), "### A cluster")
	_, rest, _ = strings.Cut(rest, "```yaml\n")
	text, _, _ := strings.Cut(rest, "```")
	all := map[string]object{}
	for d := yaml.NewDecoder(strings.NewReader(text)); ; {
		var o object
		if err := d.Decode(&o); err == io.EOF {
			return all
		} else if err != nil {
			t.Fatal(err)
		}
		all[o.Kind] = o
	}
}
