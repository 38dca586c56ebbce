// Package seqset has compact sets of sequence numbers, for package queue and its engines. It knows neither queues nor
// messages.
//
//	type      for                                           memory
//	Bitmap    any numbers, such as the acknowledged ones    a bit for each number, on mixed pages only
//	Ranges    few runs, such as the numbers of a producer   16 bytes for each run
//	MinQueue  numbers that leave in ascending order         1 or 2 bytes for each number; nothing within a run
//	Levels    numbers with their priorities                 a byte and a bit for each number, on pages in use
//	Arrivals  numbers with their rough arrival times        16 bytes for each of at most 64 runs
//
// # Invariants
//
//  1. The zero value of each type is an empty set.
//  2. The numbers in a Bitmap or in Ranges are at most Max. So the number after a member never overflows.
//  3. The memory of a set depends on its gaps, not on how many numbers it has or has had. So a queue whose consumers
//     acknowledge in order needs constant memory.
//  4. The encoding of a Bitmap is stored in changelogs, and must not change.
//
// No type is safe for concurrent use.
package seqset
