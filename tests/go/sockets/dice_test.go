package sockets

import (
	"fmt"
	"math/rand/v2"
	"strings"
)

// dice makes the random choices of one seed, and keeps a description of them.
type dice struct {
	random  *rand.Rand
	choices []string
}

func newDice(seed uint64) *dice { return &dice{random: rand.New(rand.NewPCG(seed, 0))} }

func (d *dice) String() string { return strings.Join(d.choices, " ") }

func (d *dice) note(name string, value any) {
	d.choices = append(d.choices, fmt.Sprintf("%s=%v", name, value))
}

// pick returns one of the options. Repeat an option to make it more likely.
func pick[T any](d *dice, name string, options ...T) T {
	choice := options[d.random.IntN(len(options))]
	d.note(name, choice)
	return choice
}

// oneIn returns true with a probability of 1/n.
func (d *dice) oneIn(n int, name string) bool {
	chosen := d.random.IntN(n) == 0
	if chosen {
		d.choices = append(d.choices, name)
	}
	return chosen
}

// size returns a number from 1 to `most`. Limits tend to be powers of two, and the worst input is
// just below its limit. So the result is a little less than a power of two, or than `most`, and
// large results are more likely than small ones.
func (d *dice) size(name string, most int) int {
	ceiling := 1
	for ceiling < most {
		ceiling *= 2
	}
	for ceiling > 1 && d.random.IntN(3) < 2 {
		ceiling /= 2
	}
	ceiling = min(ceiling, most)
	size := ceiling - d.random.IntN(1+ceiling/16)
	d.note(name, size)
	return size
}
