// Package release compiles Warren's programs as they are shipped. The container image, the archives and the packages
// all use it, so they contain the same binaries.
package release

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Homepage is the project's address, for the metadata of images and packages.
const Homepage = "https://github.com/warrenmq/warren"

// Programs are the names of the binaries.
var Programs = []string{"warren", "mqctl"}

// An Alias is a name of one of RabbitMQ's programs, and the program of Warren that behaves like it under that name.
type Alias struct{ Name, Program string }

// Aliases are the links that scripts for RabbitMQ need.
var Aliases = []Alias{
	{"rabbitmq-server", "warren"},
	{"rabbitmqctl", "mqctl"},
	{"rabbitmq-diagnostics", "mqctl"},
	{"rabbitmq-plugins", "mqctl"},
	{"rabbitmq-queues", "mqctl"},
	{"rabbitmq-streams", "mqctl"},
	{"rabbitmq-upgrade", "mqctl"},
	{"rabbitmqadmin", "mqctl"},
}

// A Platform is an operating system and an architecture, by Go's names.
type Platform struct{ OS, Arch string }

// String returns the platform as in linux/amd64.
func (p Platform) String() string { return p.OS + "/" + p.Arch }

// Compile builds the Programs into dir. The working directory must be the repository's root. The binaries need no C
// library, and are the same on any machine with the same version of Go.
func (p Platform) Compile(dir, version string) error {
	_, err := p.Go("build", "-trimpath", "-buildvcs=false", "-ldflags", "-s -w -X main.version="+version,
		"-o", dir+string(filepath.Separator))
	return err
}

// Go runs a go command on the packages of the Programs, as for this platform. It returns the standard output. An error
// includes the standard error.
func (p Platform) Go(args ...string) (string, error) {
	c := exec.Command("go", args...)
	for _, name := range Programs {
		c.Args = append(c.Args, "./cmd/"+name)
	}
	c.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS="+p.OS, "GOARCH="+p.Arch,
		"GOAMD64=v1", "GOARM64=v8.0", "GOEXPERIMENT=", "GOFLAGS=")
	var out, problems bytes.Buffer
	c.Stdout, c.Stderr = &out, &problems
	if err := c.Run(); err != nil {
		return "", fmt.Errorf("go %s for %s: %w\n%s", args[0], p, err, strings.TrimSpace(problems.String()))
	}
	return out.String(), nil
}
