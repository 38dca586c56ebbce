package chart_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

func TestNetworkPolicy(t *testing.T) {
	if *kubernetes == "" {
		t.Skip("needs Helm: make chart")
	}
	const nodes = "[{25672 TCP} {25672 UDP}] from [warren]\n"
	for args, want := range map[string]string{
		"": nodes + "[{5672 TCP} {15672 TCP} {5552 TCP}] from []\n[{15692 TCP}] from []\n",
		"--values=testdata/options.yaml": nodes +
			"[{5671 TCP} {15671 TCP} {8883 TCP} {5551 TCP} {15679 TCP}] from [shop]\n" +
			"[{15692 TCP}] from [monitoring]\n[{15671 TCP}] from [warren-backup]\n",
	} {
		words := strings.Fields("template mq " + chart + " --show-only=templates/networkpolicy.yaml " + args)
		out, err := exec.Command(filepath.Join(*kubernetes, "helm"), words...).CombinedOutput()
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		var policy struct {
			Spec struct {
				Ingress []struct {
					Ports []struct{ Port, Protocol string }
					From  []map[string]struct {
						Labels map[string]string `yaml:"matchLabels"`
					}
				}
			}
		}
		must(t, yaml.Unmarshal(out, &policy))
		got := ""
		for _, rule := range policy.Spec.Ingress {
			var from []string
			for _, peer := range rule.From {
				for _, selector := range peer {
					from = append(from, selector.Labels["app.kubernetes.io/name"]+selector.Labels["team"])
				}
			}
			got += fmt.Sprintln(rule.Ports, "from", from)
		}
		if got != want {
			t.Errorf("%q allows\n%swant\n%s", args, got, want)
		}
	}
}
