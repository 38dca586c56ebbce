// Command replay writes an overlay for `go test` with which a bubble of synctest runs in the same way each time.
// `make sim` and internal/sim call it, so that a seed which has failed fails again. Nothing else is built with the
// overlay.
//
// The overlay is a copy of a few files of the installed Go, with the changes of the table below. It does not make the
// race detector's runs repeat, nor the order of a map that has more than eight addresses as its keys. With
// -processes that order repeats too, in a program that runs a single bubble.
//
//	go run ./internal/test/replay [-processes] FOLDER
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// A change replaces a text that occurs once in a file. A path with ./ is in Warren, any other in the standard library.
type change struct{ file, old, new string }

var changes = []change{
	// A bubble has one processor and no garbage collector. Two collections empty the pools of earlier bubbles.
	{"runtime/synctest.go", "\tbubble := &synctestBubble{", `
		defer GOMAXPROCS(GOMAXPROCS(1))
		defer setGCPercent(setGCPercent(-1))
		GC()
		GC()
		bubbleDraws = 0
		bubble := &synctestBubble{`},

	// The real clock preempts no goroutine, and takes the processor from none that prints.
	{"runtime/proc.go", "func retake(now int64) uint32 {", `func retake(now int64) uint32 {
		if gomaxprocs == 1 && gcController.gcPercent.Load() < 0 { return 0 }`},
	// Goroutines outside the bubble do not change the order of those inside.
	{"runtime/proc.go", "randomizeScheduler && next && randn(2) == 0", "gp.bubble == nil && gomaxprocs == 1"},
	{"runtime/proc.go", "pp.schedtick%61 == 0 &&", "pp.schedtick%61 == 0 && gcController.gcPercent.Load() >= 0 &&"},
	// A mutex does not measure how long a goroutine has waited.
	{"runtime/sema.go", "func internal_sync_nanotime() int64 {", `func internal_sync_nanotime() int64 {
		if getg().bubble != nil { return 1 }`},

	// Select, timers that are due together and math/rand/v2 draw from a sequence that begins anew in each bubble.
	{"runtime/rand.go", "// rand32 is uint32(rand())", `var bubbleDraws uint64

		func bubbleHash(x uint64) uint64 {
			hi, lo := bits.Mul64(x*0x9e3779b97f4a7c15, x*0x9e3779b97f4a7c15^0xbf58476d1ce4e5b9)
			return hi ^ lo
		}

		//go:linkname bubbleRand
		func bubbleRand() uint64 {
			if getg().bubble == nil { return rand() }
			bubbleDraws++
			return bubbleHash(bubbleDraws)
		}

		// rand32 is uint32(rand())`},
	{"runtime/select.go", "cheaprandn(uint32(norder + 1))", "bubbleRand() % uint64(norder+1)"},
	{"runtime/time.go", "t.rand = cheaprand()", "bubbleDraws++; t.rand = uint32(bubbleHash(bubbleDraws))"},
	{"math/rand/v2/rand.go", "runtime_rand runtime.rand", "runtime_rand runtime.bubbleRand"},

	// The order of a map depends on the bubble's clock. Maps draw nothing, because only the first bubble of a process
	// makes those that are initialised once.
	{"runtime/rand.go", "\nfunc rand() uint64 {", `
func rand() uint64 {
		if b := getg().bubble; b != nil { return bubbleHash(uint64(b.now)) }`},
	{mapKeys, "hashkey[i] = uintptr(bootstrapRand())", "hashkey[i] = mix(uintptr(i+1)*m5, m5)"},
	{mapKeys, "key[i] = bootstrapRand()", "key[i] = uint64(mix(uintptr(i+1)*m5, m5))"},
}

// The files with the keys and the functions of the maps' hashes.
const (
	mapKeys   = "internal/runtime/maps/runtime_alg.go"
	mapHashes = "internal/runtime/maps/runtime_hash64.go"
)

func main() {
	processes := flag.Bool("processes", false, "add the simulated processes of internal/sim")
	flag.Parse()
	if *processes {
		changes = append(changes, processChanges...)
	}
	if flag.NArg() != 1 {
		fmt.Fprintln(os.Stderr, "usage: replay [-processes] FOLDER")
		os.Exit(2)
	}
	if err := write(flag.Arg(0)); err != nil {
		fmt.Fprintln(os.Stderr, "replay:", err)
		os.Exit(1)
	}
}

// write puts the changed files into a folder, and overlay.json, which lists them.
func write(folder string) error {
	root, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return fmt.Errorf("go env GOROOT: %w", err)
	}
	folder, err = filepath.Abs(folder)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(folder, 0o777); err != nil {
		return err
	}
	copies := map[string]string{} // by the path of the original
	for _, c := range changes {
		original := filepath.Join(strings.TrimSpace(string(root)), "src", c.file)
		if strings.HasPrefix(c.file, "./") {
			original = c.file
		}
		from, changed := copies[original]
		if !changed {
			from, copies[original] = original, filepath.Join(folder, strings.ReplaceAll(c.file, "/", "-")+".txt")
		}
		text, err := os.ReadFile(from)
		if err != nil {
			return err
		}
		if n := strings.Count(string(text), c.old); n != 1 {
			return fmt.Errorf("%s has %q %d times instead of once: adapt internal/test/replay to this version of Go",
				original, c.old, n)
		}
		text = []byte(strings.Replace(string(text), c.old, c.new, 1))
		if err := os.WriteFile(copies[original], text, 0o666); err != nil {
			return err
		}
	}
	overlay, err := json.Marshal(map[string]any{"Replace": copies})
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(folder, "overlay.json"), overlay, 0o666)
}
