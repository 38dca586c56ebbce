package chart_test

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// A jobContainer has the fields of a container that decide what the backup job does.
type jobContainer struct {
	Command, Args []string
	Env           []struct {
		Name, Value string
		From        struct {
			Secret struct{ Key string } `yaml:"secretKeyRef"`
		} `yaml:"valueFrom"`
	}
	EnvFrom []struct {
		Secret struct{ Name string } `yaml:"secretRef"`
	} `yaml:"envFrom"`
}

// String returns the container as a line for a shell. A value from a Secret is shown as its key.
func (c jobContainer) String() string {
	var words []string
	for _, from := range c.EnvFrom {
		words = append(words, "secret:"+from.Secret.Name)
	}
	for _, v := range c.Env {
		words = append(words, v.Name+"="+v.Value+v.From.Secret.Key)
	}
	return strings.Join(append(append(words, c.Command...), c.Args...), " ")
}

func TestBackupJob(t *testing.T) {
	if *kubernetes == "" {
		t.Skip("needs Helm: make chart")
	}
	const (
		login  = "MQCTL_USERNAME=warren-backup MQCTL_PASSWORD=backup-password "
		plain  = "MQCTL_URL=http://mq-warren:15672 " + login + "mqctl "
		secure = "secret:s3 MQCTL_URL=https://mq-warren:15671 SSL_CERT_DIR=/etc/backup/tls " + login +
			"MQCTL_BACKUP_KEY_FILE=/etc/backup/key/key.txt mqctl "
		oneDestination = "needs either backup.existingClaim or backup.s3.url"
	)
	for _, tt := range []struct{ name, args, first, then, refusal string }{
		{name: "volume", args: "--set=backup.enabled=true,backup.existingClaim=backups",
			first: plain + "backup /backup/mq-warren", then: plain + "forget_backups /backup/mq-warren --keep-last 7"},
		{name: "all options", args: "--values=testdata/options.yaml",
			first: secure + "backup s3://backups/mq --max-rate 50MB --vhost shop",
			then:  secure + "forget_backups s3://backups/mq --keep-last 3"},
		{name: "off by default", refusal: "could not find template"},
		{name: "no destination", args: "--set=backup.enabled=true", refusal: oneDestination},
		{name: "two destinations", args: "--values=testdata/options.yaml --set=backup.existingClaim=backups",
			refusal: oneDestination},
		{name: "keeps nothing", args: "--values=testdata/options.yaml --set=backup.keepLast=0", refusal: "keepLast"},
		{name: "not S3", args: "--set=backup.enabled=true,backup.s3.url=backups/mq", refusal: "does not match"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			args := strings.Fields("template mq " + chart + " --show-only=templates/cronjob.yaml " + tt.args)
			out, err := exec.Command(filepath.Join(*kubernetes, "helm"), args...).CombinedOutput()
			if (err != nil) != (tt.refusal != "") || !strings.Contains(string(out), tt.refusal) {
				t.Fatalf("want the refusal %q, got %v\n%s", tt.refusal, err, out)
			} else if err != nil {
				return
			}
			var cron struct {
				Spec struct {
					Job struct {
						Spec struct {
							Template struct {
								Metadata struct{ Labels map[string]string }
								Spec     struct {
									First [1]jobContainer `yaml:"initContainers"`
									Then  [1]jobContainer `yaml:"containers"`
								}
							}
						}
					} `yaml:"jobTemplate"`
				}
			}
			must(t, yaml.Unmarshal(out, &cron))
			pod := cron.Spec.Job.Spec.Template
			first, then := pod.Spec.First[0].String(), pod.Spec.Then[0].String()
			if first != tt.first || then != tt.then {
				t.Errorf("the job runs\n%s\n%s\nwant\n%s\n%s", first, then, tt.first, tt.then)
			}
			if pod.Metadata.Labels["app.kubernetes.io/name"] == "warren" {
				t.Error("the services and the disruption budget take the job's pod for a node")
			}
		})
	}
}
