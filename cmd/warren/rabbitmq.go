package main

import (
	"cmp"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/config/rabbitmq"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/node"
)

// installation returns RabbitMQ's paths and names if the program is called rabbitmq-server, else nil.
func installation(c *cli.Context) (*rabbitmq.Installation, error) {
	if c.App.Name != rabbitmq.Server {
		return nil, nil
	}
	return rabbitmq.Detect(os.Environ())
}

// loadAs does the same as load, for a broker that is called rabbitmq-server.
func loadAs(i *rabbitmq.Installation, s config.Sources) (*config.Config, []config.Warning, error) {
	var warnings []config.Warning
	warn := func(where, format string, args ...any) {
		warnings = append(warnings, config.Warning{Where: where, Text: fmt.Sprintf(format, args...)})
	}
	if i.Missing != "" {
		warn("RABBITMQ_CONFIG_FILE", "there is no file %s", i.Missing)
	}
	plugins, err := i.EnabledPlugins()
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", i.Plugins, err)
	}
	for _, name := range rabbitmq.UnknownPlugins(plugins) {
		warn(i.Plugins, "there is no plugin %s in Warren", name)
	}
	cfg, _, err := s.Load()
	if err != nil {
		return nil, nil, err
	}
	set := map[string]string{}
	for _, v := range cfg.Values() {
		if v.Where != "" {
			set[v.Key] = v.Value
		}
	}
	otherwise := func(key, value string) {
		if _, ok := set[key]; !ok {
			s.Flags = append(s.Flags, config.Assignment{Where: rabbitmq.Server, Key: key, Value: value})
		}
	}
	otherwise("warren.data_dir", i.Data)
	otherwise("warren.pid_file", i.PIDFile)
	otherwise("warren.health.port", "none") // RabbitMQ leaves 15673 free for other uses
	otherwise("log.console.stdio", "stdout")
	otherwise("log.dir", i.LogDir)
	if set["log.console"] == "true" {
		otherwise("log.file", "false")
	} else {
		otherwise("log.file", i.Node+".log")
	}
	// The plugin opens this port on all interfaces, wherever AMQP listens.
	if cfg.Stream.FollowsAMQP && (slices.Contains(plugins, "rabbitmq_stream") ||
		slices.Contains(plugins, "rabbitmq_stream_management")) {
		otherwise("stream.listeners.tcp.default", strconv.Itoa(config.StreamPort))
	}
	for _, p := range rabbitmq.PortsOf(plugins) {
		if !p.Replaced(set) {
			otherwise(p.Key, p.Value)
		}
	}
	if i.DistPort != "" {
		otherwise("warren.cluster_listen", ":"+i.DistPort)
	}
	data := cmp.Or(set["warren.data_dir"], i.Data)
	if i.Getenv(rabbitmq.SecretVariable) != "" || cfg.Cluster.Discovers() || node.InCluster(machine.OS.Disk, data) {
		secret, err := i.Secret()
		if err != nil {
			return nil, nil, err
		}
		otherwise("warren.cluster_secret", secret)
	}
	cfg, more, err := s.Load()
	return cfg, append(warnings, more...), err
}

// checkData returns an error if the data folder contains RabbitMQ's data. Warren cannot read that data, and would start
// without its queues and users.
func checkData(i *rabbitmq.Installation, folder string, log *slog.Logger) error {
	own, others := i.FindRabbitMQData(folder)
	if own {
		return fmt.Errorf("%s holds the data of a RabbitMQ, which Warren does not read: "+
			"start that RabbitMQ elsewhere and take all over with 'mqctl migrate from', "+
			"or move the folder away to begin without", folder)
	}
	for _, folder := range others {
		log.Warn(folder + " holds the data of a RabbitMQ, and this node begins without: " +
			"'mqctl migrate from' takes all over from where that RabbitMQ runs")
	}
	return nil
}

// detach starts the program again in the background.
func detach() error {
	exe, err := os.Executable()
	if err != nil {
		return cannotStart{err}
	}
	cmd := exec.Command(exe)
	cmd.Args = slices.DeleteFunc(slices.Clone(os.Args), func(a string) bool {
		return strings.TrimLeft(a, "-") == "detached"
	})
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return cannotStart{err}
	}
	return nil
}
