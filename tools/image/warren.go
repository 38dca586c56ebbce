package main

import (
	"embed"
	"os"
	"path/filepath"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/warrenmq/warren/tools/internal/release"
)

// Owner of the broker's files, as in RabbitMQ's image: security contexts refer to the number.
const rabbitmq = 999

const description = "A message broker for AMQP, Kafka, RocketMQ, MQTT, JMS and STOMP clients"

//go:embed all:warren
var own embed.FS

// links are paths that scripts use, with their targets.
var links = [][2]string{
	{"opt/rabbitmq/sbin", "/usr/local/bin"},
	{"plugins", "/opt/rabbitmq/plugins"},
	{"root/.erlang.cookie", "/var/lib/rabbitmq/.erlang.cookie"},
}

// warren fills the layer of Warren's own files. programs is the folder with the binaries.
func warren(l *layer, programs string, created time.Time) error {
	// Writable for everybody, since the container may run as any user.
	for _, name := range []string{"etc/rabbitmq", "etc/rabbitmq/conf.d", "var/lib/rabbitmq", "var/log/rabbitmq"} {
		if err := l.folder(name, 0o1777, rabbitmq, created); err != nil {
			return err
		}
	}
	if err := l.folder("opt/rabbitmq/plugins", 0o755, 0, created); err != nil {
		return err
	}
	if err := l.tree(own, "warren", created); err != nil {
		return err
	}
	for _, name := range release.Programs {
		program, err := os.ReadFile(filepath.Join(programs, name))
		if err != nil {
			return err
		}
		if err := l.file("usr/local/bin/"+name, 0o755, created, string(program)); err != nil {
			return err
		}
	}
	for _, a := range release.Aliases {
		if err := l.link("usr/local/bin/"+a.Name, a.Program, created); err != nil {
			return err
		}
	}
	for _, link := range links {
		if err := l.link(link[0], link[1], created); err != nil {
			return err
		}
	}
	return nil
}

// settings returns the configuration of containers made from the image.
func settings(version, revision string, created time.Time) v1.Config {
	return v1.Config{
		Entrypoint: []string{"docker-entrypoint.sh"},
		Cmd:        []string{"rabbitmq-server"},
		Env: []string{
			"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
			"RABBITMQ_DATA_DIR=/var/lib/rabbitmq",
			"HOME=/var/lib/rabbitmq",
			"LANG=C.UTF-8",
			"LC_ALL=C.UTF-8",
		},
		Volumes: map[string]struct{}{"/var/lib/rabbitmq": {}},
		ExposedPorts: map[string]struct{}{
			"4369/tcp": {}, "5551/tcp": {}, "5552/tcp": {}, "5671/tcp": {}, "5672/tcp": {}, "15671/tcp": {},
			"15672/tcp": {}, "15691/tcp": {}, "15692/tcp": {}, "25672/tcp": {}, "25672/udp": {},
			// MQTT, STOMP, Kafka, RocketMQ and WebSocket, which are closed until a setting or a plugin opens them
			"1883/tcp": {}, "8883/tcp": {}, "61613/tcp": {}, "61614/tcp": {}, "9092/tcp": {}, "9093/tcp": {},
			"9876/tcp": {}, "15674/tcp": {}, "15675/tcp": {}, "15678/tcp": {},
		},
		// The check succeeds when clients can connect, the condition that dependent services wait for. Docker checks
		// more often until then.
		Healthcheck: &v1.HealthConfig{
			Test:        []string{"CMD", "rabbitmq-diagnostics", "-q", "check_running"},
			Interval:    10 * time.Second,
			Timeout:     10 * time.Second,
			StartPeriod: time.Minute,
			Retries:     3,
		},
		Labels: map[string]string{
			"org.opencontainers.image.title":              "Warren",
			"org.opencontainers.image.description":        description,
			"org.opencontainers.image.source":             release.Homepage,
			"org.opencontainers.image.version":            version,
			"org.opencontainers.image.revision":           revision,
			"org.opencontainers.image.created":            created.Format(time.RFC3339),
			"org.springframework.boot.service-connection": "rabbitmq",
		},
	}
}
