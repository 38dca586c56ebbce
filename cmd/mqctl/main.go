// Command mqctl operates a Warren broker from the command line, with the verbs, options and output of RabbitMQ's tools.
// Package internal/mqctl has the commands.
package main

import (
	"os"

	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/mqctl"
)

// version is replaced by the Makefile in a build that is not a release.
var version = versions.Release

func main() { os.Exit(mqctl.Main(version)) }
