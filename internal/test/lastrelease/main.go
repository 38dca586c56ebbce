// Command lastrelease builds the warren of the last release that CHANGELOG.md names, and prints the program's path.
// `make bench-check` calls it.
package main

import (
	"fmt"
	"log"

	"github.com/warrenmq/warren/internal/test/program"
)

func main() {
	log.SetFlags(0)
	releases, err := program.Releases()
	if err != nil {
		log.Fatal(err)
	}
	if len(releases) == 0 {
		log.Fatal("CHANGELOG.md names no release yet")
	}
	file, err := releases[0].Build()
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(file)
}
