// Package chart_test checks the Helm chart in charts/warren. `make chart` runs the chart and the image on a real
// Kubernetes, whose machines are namespaces of this machine. `make test` only compares files.
package chart_test

import (
	"encoding/json"
	"flag"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/warrenmq/warren/internal/cluster/versions"
)

const chart = "../../charts/warren"

var (
	kubernetes = flag.String("kubernetes", "", "the `folder` with helm, etcd, coredns and the programs of Kubernetes")
	image      = flag.String("image", "", "the `folder` with Warren's image, from make image")
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, name string) []byte {
	t.Helper()
	data, err := os.ReadFile(name)
	must(t, err)
	return data
}

// TestVersion checks that the chart installs the image of this release.
func TestVersion(t *testing.T) {
	var c struct {
		Version    string
		AppVersion string `yaml:"appVersion"`
	}
	must(t, yaml.Unmarshal(read(t, chart+"/Chart.yaml"), &c))
	if c.Version != versions.Release || c.AppVersion != versions.Release {
		t.Errorf("set version and appVersion in charts/warren/Chart.yaml to %s", versions.Release)
	}
}

type schema struct{ Properties map[string]schema }

// TestValuesAreDescribed checks that each value is in the schema, and in the table of docs/reference/chart.md.
func TestValuesAreDescribed(t *testing.T) {
	var values map[string]any
	must(t, yaml.Unmarshal(read(t, chart+"/values.yaml"), &values))
	var root schema
	must(t, json.Unmarshal(read(t, chart+"/values.schema.json"), &root))
	page := string(read(t, "../../docs/reference/chart.md"))

	var check func(prefix string, values map[string]any, s schema)
	check = func(prefix string, values map[string]any, s schema) {
		for _, key := range slices.Sorted(maps.Keys(values)) {
			property, ok := s.Properties[key]
			switch {
			case !ok:
				t.Errorf("the schema lacks %s%s", prefix, key)
			case property.Properties != nil:
				check(prefix+key+".", values[key].(map[string]any), property)
			case !strings.Contains(page, "`"+prefix+key+"`"):
				t.Errorf("chart.md lacks %s%s", prefix, key)
			}
		}
	}
	check("", values, root)
}

// TestServiceMonitor checks that the chart scrapes what the example alerts need: the jobs of the example's Prometheus.
func TestServiceMonitor(t *testing.T) {
	var example struct {
		Jobs []struct {
			Name   string `yaml:"job_name"`
			Params struct{ Family []string }
		} `yaml:"scrape_configs"`
	}
	must(t, yaml.Unmarshal(read(t, "../../examples/monitoring/prometheus.yml"), &example))
	template := string(read(t, chart+"/templates/servicemonitor.yaml"))
	for _, job := range example.Jobs {
		if !strings.Contains(template, "replacement: "+job.Name+"}") {
			t.Errorf("the chart lacks the job %s", job.Name)
		}
		for _, family := range job.Params.Family {
			if !strings.Contains(template, "- "+family+"\n") {
				t.Errorf("the chart lacks the family %s", family)
			}
		}
	}
}
