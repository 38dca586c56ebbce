package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/config"
)

// usageError replaces an error of the flag package by one line with the remedy. Without usageError the whole help
// would be printed.
func usageError(c *cli.Context, err error, inCommand bool) error {
	inCommand = inCommand && len(c.Command.Flags) <= 1 // the library adds --help
	program := c.App.Name
	if !inCommand {
		program = c.Command.HelpName
	}
	help := "'" + program + " --help' lists the options"
	if name, ok := strings.CutPrefix(err.Error(), "flag needs an argument: -"); ok {
		return fmt.Errorf("%s needs a value; %s", dashed(name), help)
	}
	name, unknown := strings.CutPrefix(err.Error(), "flag provided but not defined: -")
	switch {
	case !unknown:
		return fmt.Errorf("%w; %s", err, help)
	case inCommand:
		return fmt.Errorf("the command %s has no option %s; put options before the command",
			c.Command.Name, dashed(name))
	case name == "port" && program == c.App.Name:
		help = "--listen sets the port for AMQP"
	}
	return fmt.Errorf("unknown option %s; %s", dashed(name), help)
}

// dashed returns an option as people type it. The errors of the flag package do not keep the number of dashes.
func dashed(name string) string {
	if len(name) == 1 {
		return "-" + name
	}
	return "--" + name
}

// noArguments returns an action that refuses arguments, and otherwise calls action.
func noArguments(action cli.ActionFunc) cli.ActionFunc {
	return func(c *cli.Context) error {
		if c.NArg() == 0 {
			return action(c)
		}
		return fmt.Errorf("the command %s takes no argument such as %q; name a settings file before the command, "+
			"with --config", c.Command.Name, c.Args().First())
	}
}

// unknownCommand returns the error for a first argument that is no command.
func unknownCommand(c *cli.Context) error {
	return fmt.Errorf("unknown command %q; %s without a command starts the broker, and mqctl operates a running "+
		"broker; see '%[2]s --help'", c.Args().First(), c.App.Name)
}

// checkIntent refuses settings that are valid, but cannot be what the operator means. rabbitmq-server does not make
// this check, because existing installations must start as they are.
func checkIntent(c *cli.Context, cfg *config.Config, warnings []config.Warning) error {
	var faults []error
	for _, w := range warnings {
		if w.Misspelling != "" {
			faults = append(faults, errors.New(w.Where+": "+w.Misspelling))
		}
	}
	if c.IsSet("join") && cfg.Cluster.Secret == "" {
		faults = append(faults, errors.New("--join needs the secret that all nodes of the cluster share: "+
			"set warren.cluster_secret, or WARREN_CLUSTER_SECRET"))
	}
	if cfg.DataDir == "" {
		faults = append(faults, errors.New("the data directory is empty text: name a directory with --data"))
	}
	return errors.Join(faults...)
}
