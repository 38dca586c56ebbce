package main

import (
	"fmt"
	"runtime"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/versions"
)

// version is replaced by the Makefile in a build that is not a release.
var version = versions.Release

// compatibleVersion is the version of RabbitMQ whose tools this program replaces. Scripts ask rabbitmqctl for it.
const compatibleVersion = "3.13.7"

func versionCommand() *cli.Command {
	return &cli.Command{
		Name:  "version",
		Usage: "Prints the version of mqctl",
		Action: func(c *cli.Context) error {
			_, err := fmt.Fprintf(c.App.Writer, "mqctl %s (%s)\n", version, runtime.Version())
			return err
		},
	}
}
