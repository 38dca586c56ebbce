//go:build race

package exchange

// underRace is true if the race detector is built in. The detector makes pools drop their contents at random.
const underRace = true
