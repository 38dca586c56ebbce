package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/node/dev"
)

func devCommand() *cli.Command {
	return &cli.Command{
		Name:            "dev",
		Usage:           "try Warren out: open every protocol on this machine, and print the addresses",
		HideHelpCommand: true,
		Flags: []cli.Flag{
			&cli.IntFlag{Name: "nodes", Value: 1,
				Usage: "`NUMBER` of nodes: 1, 3 or 5. The ports of each are 100 above those of the one before"},
			&cli.StringFlag{Name: "data", DefaultText: "data, or data/cluster for several nodes",
				Usage: "`FOLDER` for data and logs"},
			&cli.IntFlag{Name: "port-offset", Usage: "add this `NUMBER` to all ports"},
			&cli.StringFlag{Name: "host", Value: "127.0.0.1",
				Usage: "`ADDRESS` to listen at; 0.0.0.0 lets other machines in, and needs --password"},
			&cli.StringFlag{Name: "password", Usage: "create the user admin with this `SECRET`, for other machines"},
			&cli.StringSliceFlag{Name: "config", TakesFile: true, Usage: "`FILE` with further settings"},
		},
		Action:       runDev,
		OnUsageError: usageError,
	}
}

func runDev(c *cli.Context) error {
	if early := c.Lineage()[1].LocalFlagNames(); len(early) > 0 {
		return fmt.Errorf("put options after the word dev, not before it; '%s --help' lists them", c.Command.HelpName)
	}
	if c.NArg() > 0 {
		return fmt.Errorf("the command dev takes no argument such as %q; '%s --help' lists its options",
			c.Args().First(), c.Command.HelpName)
	}
	program, err := os.Executable()
	if err != nil {
		return cannotStart{err}
	}
	o := dev.Options{
		Program: program, Dir: cmp.Or(c.String("data"), "data"), Nodes: c.Int("nodes"),
		PortOffset: c.Int("port-offset"), Host: c.String("host"), Password: c.String("password"),
		Files: sources(c, os.Environ()).Files, Out: c.App.Writer,
	}
	ctx, stop := signal.NotifyContext(c.Context, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP)
	defer stop()
	if o.Nodes > 1 {
		keys, restore := dev.Keys(os.Stdin)
		defer restore()
		o.Keys, o.Dir = keys, cmp.Or(c.String("data"), "data/cluster")
	}
	err = dev.Run(ctx, o)
	if err != nil && !errors.As(err, new(dev.SettingsError)) {
		return cannotStart{err}
	}
	return err
}
