package mqctl

import (
	"fmt"
	"runtime"

	"github.com/urfave/cli/v2"
)

// compatibleVersion is the version of RabbitMQ whose tools this program replaces. Scripts ask rabbitmqctl for it.
const compatibleVersion = "3.13.7"

func versionCommand(version string) *cli.Command {
	return &cli.Command{
		Name:  "version",
		Usage: "Prints the version of mqctl",
		Action: func(c *cli.Context) error {
			_, err := fmt.Fprintf(c.App.Writer, "mqctl %s (%s)\n", version, runtime.Version())
			return err
		},
	}
}
