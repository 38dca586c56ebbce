// Command warren is the broker. It reads flags, the settings file and the environment, starts a node, and stops the
// node cleanly on SIGTERM or SIGINT. SIGHUP reloads the settings. If the node cannot start, the reason is printed as
// one line. The exit code is 78 for errors in the command line or the settings, where a retry is useless, and 1 for all
// other errors. systemd is notified when the node serves clients (notify.go). Under the name rabbitmq-server the
// program starts like RabbitMQ's program of that name (rabbitmq.go), and every error has the exit code 1. With
// --ephemeral the program is a broker for tests (ephemeral.go), and with the command dev one to try out (dev.go).
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/config/rabbitmq"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/machine/heap"
	"github.com/warrenmq/warren/internal/machine/sysmon"
	"github.com/warrenmq/warren/internal/node"
	"github.com/warrenmq/warren/internal/observability/logging"
)

// version is replaced by the Makefile in a build that is not a release.
var version = versions.Release

// statusConfig is EX_CONFIG of sysexits.h, which systemd recognises.
const statusConfig = 78

func main() {
	name := "warren"
	if filepath.Base(os.Args[0]) == rabbitmq.Server {
		name = rabbitmq.Server
	}
	node.Version, node.AnnouncePlugins = version, name == rabbitmq.Server
	err := app(name).Run(os.Args)
	if err == nil {
		return
	}
	fmt.Fprintln(os.Stderr, name+":", err)
	if name == rabbitmq.Server || errors.As(err, new(cannotStart)) {
		os.Exit(1)
	}
	os.Exit(statusConfig)
}

// cannotStart is an error whose cause is not in the settings.
type cannotStart struct{ error }

func app(name string) *cli.App {
	return &cli.App{
		Name:            name,
		Usage:           "a message broker for AMQP, Kafka, RocketMQ, MQTT, JMS and STOMP clients",
		HideVersion:     true, // the library would print another text than the command version
		HideHelpCommand: true,
		Flags: []cli.Flag{
			&cli.StringSliceFlag{Name: "config", TakesFile: true,
				Usage: "settings as in rabbitmq.conf, or advanced.config, or a directory of *.conf; may be repeated"},
			&cli.StringFlag{Name: "data", Usage: "data directory"},
			&cli.StringSliceFlag{Name: "join",
				Usage: "node of the cluster to join, host or host:port, unless the node is in one; may be repeated"},
			&cli.BoolFlag{Name: "stopped",
				Usage: "start the process and not the broker in it: " +
					"for 'mqctl join_cluster', 'reset' and others that need it stopped"},
			&cli.StringSliceFlag{Name: "listen",
				Usage: "address to accept AMQP connections at, in place of those in the settings; may be repeated"},
			&cli.BoolFlag{Name: "ephemeral", DisableDefaultText: true,
				Usage: "for tests: use free ports and temporary data, print the URLs as JSON, end with standard input"},
			&cli.BoolFlag{Name: "detached", Usage: "go on in the background", Hidden: name != rabbitmq.Server},
			&cli.BoolFlag{Name: "version", Usage: "print the version", DisableDefaultText: true},
		},
		Action:         run,
		OnUsageError:   usageError,
		ExitErrHandler: func(*cli.Context, error) {}, // main prints the error and exits
		Commands: []*cli.Command{devCommand(), {
			Name:         "config",
			Usage:        "check the settings, and print those in force with the place of each",
			Action:       noArguments(printConfig),
			OnUsageError: usageError,
		}, {
			Name:         "check",
			Hidden:       true, // people run mqctl check
			Action:       noArguments(checkFolder),
			OnUsageError: usageError,
		}, {
			Name:         "preflight",
			Usage:        "check that this program would start with these settings, data and nodes; writes nothing",
			Action:       noArguments(preflight),
			OnUsageError: usageError,
		}, {
			Name:         "version",
			Usage:        "print the version",
			Action:       printVersion,
			OnUsageError: usageError,
		}},
	}
}

func printVersion(c *cli.Context) error {
	_, err := fmt.Fprintf(c.App.Writer, "warren %s (compatible with RabbitMQ %s)\n", version, node.CompatibleVersion)
	return err
}

func run(c *cli.Context) error {
	switch {
	case c.Bool("version"):
		return printVersion(c)
	case c.Args().First() == "help":
		return cli.ShowAppHelp(c)
	case c.NArg() > 0:
		return unknownCommand(c)
	}
	if c.Bool("ephemeral") {
		return runEphemeral(c)
	}
	installed, err := installation(c)
	if err != nil {
		return err
	}
	var noCookie error
	if installed != nil {
		noCookie = installed.MakeCookie()
	}
	cfg, warnings, err := load(c, installed)
	if err != nil {
		return err
	}
	if c.Bool("detached") {
		return detach()
	}
	logs, err := logging.Open(cfg.Log)
	if err != nil {
		return cannotStart{fmt.Errorf("%w; choose another place with log.dir or log.file", err)}
	}
	defer logs.Close()
	log := logs.Logger()
	if installed != nil {
		if err := checkData(installed, cfg.DataDir, log); err != nil {
			return cannotStart{err}
		}
	}
	if noCookie != nil {
		log.Warn("Erlang cookie file not written", "error", noCookie)
	}
	node.LogWarnings(log, warnings)
	for _, v := range cfg.Values() {
		if v.Where != "" { // not the default
			log.Debug("setting", "key", v.Key, "value", v.Value, "from", v.Where)
		}
	}
	return serve(cfg, logs, c.Bool("stopped"))
}

// serve runs a node until the node ends or a signal stops it. If stopped is set, the node's broker does not start.
func serve(cfg *config.Config, logs *logging.Log, stopped bool) error {
	log := logs.Logger()
	heap.TuneCollector()
	sysmon.Enable()
	// Two channels, because a signal is dropped if another signal is still waiting in its channel.
	stop, reload := make(chan os.Signal, 1), make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM, syscall.SIGINT)
	signal.Notify(reload, syscall.SIGHUP)
	// Starting may take long, as the node may have to wait for its cluster. A signal interrupts the start.
	starting, started := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	start := node.Start
	if stopped {
		start = node.StartStopped
	}
	n, err := start(starting, machine.OS, cfg, logs)
	interrupted := starting.Err() != nil
	started()
	if err != nil && interrupted {
		log.Info("stopping", "reason", err)
		return nil
	}
	if err != nil {
		return cannotStart{err}
	}
	log.Info("started", "version", version, "data", cfg.DataDir)
	// The plain line would break a log in JSON, and the output that scripts expect of rabbitmq-server.
	if where := n.Welcome(); where != "" && !cfg.Log.Console.JSON && !node.AnnouncePlugins {
		fmt.Fprintln(os.Stderr, "Ready:", where)
	}
	notify("READY=1")
	for running := true; running; {
		select {
		case <-n.Ended():
			running = false
		case <-reload:
			notify("RELOADING=1")
			n.Reload() // logs its errors
			notify("READY=1")
		case s := <-stop:
			log.Info("stopping", "signal", s.String())
			running = false
		}
	}
	notify("STOPPING=1")
	n.Close()
	if err := n.Failure(); err != nil {
		return cannotStart{err}
	}
	return nil
}

// checkSettings reads and checks the settings without starting a node, and prints the warnings.
func checkSettings(c *cli.Context) (*config.Config, error) {
	installed, err := installation(c)
	if err != nil {
		return nil, err
	}
	cfg, warnings, err := load(c, installed)
	for _, w := range warnings {
		fmt.Fprintln(c.App.ErrWriter, w)
	}
	if err != nil {
		return nil, err
	}
	if err := node.CheckBackends(cfg); err != nil {
		return nil, err
	}
	for _, w := range node.InvalidShovels(cfg) {
		fmt.Fprintln(c.App.ErrWriter, w)
	}
	return cfg, nil
}

func printConfig(c *cli.Context) error {
	cfg, err := checkSettings(c)
	if err != nil {
		return err
	}
	for _, v := range cfg.Values() {
		fmt.Fprintf(c.App.Writer, "%s = %s  # %s\n", v.Key, v.Value, cmp.Or(v.Where, "default"))
	}
	return nil
}

// preflight prints what node.Preflight finds. The exit codes are those of a start.
func preflight(c *cli.Context) error {
	cfg, err := checkSettings(c)
	if err != nil {
		return err
	}
	p := versions.This(version)
	fmt.Fprintf(c.App.Writer, "Warren %s supports the cluster versions %d to %d.\n", p.Release, p.Oldest, p.Newest)
	findings, err := node.Preflight(c.Context, cfg)
	for _, line := range findings {
		fmt.Fprintln(c.App.Writer, line)
	}
	if err != nil {
		return cannotStart{err}
	}
	_, err = fmt.Fprintln(c.App.Writer, "This program would start.")
	return err
}

// load reads the settings. installed is nil unless the program is called rabbitmq-server.
func load(c *cli.Context, installed *rabbitmq.Installation) (*config.Config, []config.Warning, error) {
	env := os.Environ()
	if installed != nil {
		env = installed.Environ()
	}
	s := sources(c, env)
	if installed != nil {
		return loadAs(installed, s)
	}
	cfg, warnings, err := s.Load()
	if err != nil {
		return nil, warnings, err
	}
	if err := checkIntent(c, cfg, warnings); err != nil {
		return nil, nil, err
	}
	return cfg, warnings, nil
}

// sources returns the sources of settings: the flags, the environment, and the files named by either.
func sources(c *cli.Context, env []string) config.Sources {
	s := config.Sources{Files: c.StringSlice("config"), Env: env}
	if len(s.Files) == 0 {
		s.Files = config.FilesOf(s.Env)
	}
	if c.IsSet("data") {
		s.Flags = append(s.Flags, config.Assignment{Where: "--data", Key: "warren.data_dir", Value: c.String("data")})
	}
	for i, node := range c.StringSlice("join") {
		key := fmt.Sprint("cluster_formation.classic_config.nodes.join", i+1)
		s.Flags = append(s.Flags, config.Assignment{Where: "--join", Key: key, Value: node})
	}
	if c.IsSet("listen") {
		s.Flags = append(s.Flags, config.Assignment{Where: "--listen", Key: "listeners.tcp", Value: "none"})
	}
	for i, addr := range c.StringSlice("listen") {
		key := fmt.Sprint("listeners.tcp.", i+1)
		s.Flags = append(s.Flags, config.Assignment{Where: "--listen", Key: key, Value: addr})
	}
	return s
}
