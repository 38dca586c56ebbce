// Command suite runs several "go test -json" commands for `make test`, and reports them as one run. It prints each
// package's result when the package ends, and the output of the tests that fail. It ends with a list of the tests that
// no command has run, with their reasons. A reason that begins with "needs" names something that the machine lacks.
//
//	suite [-jobs N] [-record FOLDER] 'NAME: COMMAND'...
//
// The shell runs the commands, in their order. The folder gets the events of each command in NAME.json, and all tests
// with their durations in durations.txt, the slowest first.
package main

import (
	"bufio"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"golang.org/x/sync/errgroup"
)

func main() {
	jobs := flag.Int("jobs", 2, "`number` of commands that run at a time")
	folder := flag.String("record", ".cache/tests", "the `folder` for the events and the durations")
	flag.Parse()
	if err := runAll(os.Stdout, *folder, *jobs, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "suite:", err)
		os.Exit(1)
	}
}

// runAll runs all commands, also after one has failed, and prints the report to out.
func runAll(out io.Writer, folder string, jobs int, commands []string) error {
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return err
	}
	console := &console{out: out}
	runs, errs := make([]*run, len(commands)), make([]error, len(commands))
	var group errgroup.Group
	group.SetLimit(jobs)
	for i, argument := range commands {
		name, command, _ := strings.Cut(argument, ": ")
		runs[i] = newRun(name, console)
		group.Go(func() error {
			record := filepath.Join(folder, name+".json")
			if err := runs[i].execute(command, record); err != nil {
				errs[i] = fmt.Errorf("%s: %w; all output is in %s", name, err, record)
			}
			return nil
		})
	}
	group.Wait()
	file := filepath.Join(folder, "durations.txt")
	errs = append(errs, os.WriteFile(file, []byte(durations(runs)), 0o644))
	console.print(fmt.Sprintf("\nThe duration of each test is in %s.\n%s", file, summary(runs)))
	return errors.Join(errs...)
}

// execute runs a command, and copies its events to the file record.
func (r *run) execute(command, record string) error {
	file, err := os.Create(record)
	if err != nil {
		return err
	}
	defer file.Close()
	cmd := exec.Command("sh", "-c", command)
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	lines := bufio.NewReader(events)
	var writeErr error
	for err == nil {
		var line []byte
		line, err = lines.ReadBytes('\n')
		r.handle(line)
		if writeErr == nil {
			_, writeErr = file.Write(line)
		}
	}
	return errors.Join(cmd.Wait(), writeErr)
}
