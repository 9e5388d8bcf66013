// This file generates covering arrays: lists of set-ups in which every possible pair of choices occurs.

package main

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
)

type choice struct{ factor, value string }

func (c choice) String() string { return c.factor + "=" + c.value }

// A pair holds two choices in the order of `factors`. A pair of a choice with itself stands for that single choice.
type pair [2]choice

func (p pair) String() string { return p[0].String() + "," + p[1].String() }

func allChoices() (all []choice) {
	for _, f := range factors {
		for _, value := range f.values {
			all = append(all, choice{f.name, value})
		}
	}
	return all
}

// matching returns the choices that one side of an exclusion names.
func matching(side string) []choice {
	name, list, _ := strings.Cut(side, "=")
	name, negated := strings.CutSuffix(name, "!")
	values := strings.Split(list, ",")
	for _, value := range values {
		if !slices.Contains(allChoices(), choice{name, value}) {
			panic("an exclusion names an unknown choice: " + side)
		}
	}
	return slices.DeleteFunc(allChoices(), func(c choice) bool {
		return c.factor != name || slices.Contains(values, c.value) == negated
	})
}

// excludedBy returns, for each choice, the choices that it rules out.
var excludedBy = sync.OnceValue(func() map[choice][]choice {
	excluded := map[choice][]choice{}
	for _, rule := range exclusions() {
		for _, a := range matching(rule[0]) {
			for _, b := range matching(rule[1]) {
				excluded[a], excluded[b] = append(excluded[a], b), append(excluded[b], a)
			}
		}
	}
	return excluded
})

// options holds the values that are still possible for each factor.
type options map[string][]string

// take makes a choice, and removes the values that it rules out. It returns false if a factor has no value left.
func (o options) take(c choice) bool {
	if !slices.Contains(o[c.factor], c.value) {
		return false
	}
	o[c.factor] = []string{c.value}
	for _, other := range excludedBy()[c] {
		at := slices.Index(o[other.factor], other.value)
		if at < 0 {
			continue
		}
		left := slices.Delete(slices.Clone(o[other.factor]), at, at+1)
		o[other.factor] = left
		if len(left) == 0 || len(left) == 1 && !o.take(choice{other.factor, left[0]}) {
			return false
		}
	}
	return true
}

// complete returns a set-up with the given choices, or nil if there is none. It decides the factors in the given
// order. It prefers the values with the highest gain, or the first ones if `gain` is nil.
func complete(given []choice, order []factor, gain func(setup, choice) int) setup {
	possible, s := options{}, setup{}
	for _, f := range order {
		possible[f.name] = f.values
	}
	for _, c := range given {
		if !possible.take(c) {
			return nil
		}
		s[c.factor] = c.value
	}
	var decide func(rest []factor, possible options) bool
	decide = func(rest []factor, possible options) bool {
		if len(rest) == 0 {
			return true
		}
		name := rest[0].name
		values, gains := slices.Clone(possible[name]), map[string]int{}
		if gain != nil {
			for _, value := range values {
				gains[value] = gain(s, choice{name, value})
			}
			slices.SortStableFunc(values, func(a, b string) int { return cmp.Compare(gains[b], gains[a]) })
		}
		for _, value := range values {
			s[name] = value
			if next := maps.Clone(possible); next.take(choice{name, value}) && decide(rest[1:], next) {
				return true
			}
		}
		delete(s, name)
		return false
	}
	if !decide(order, possible) {
		return nil
	}
	return s
}

// goals returns every choice, and with `pairs` every pair of choices that some set-up can contain.
func goals(pairs bool) (all []pair) {
	choices := slices.DeleteFunc(allChoices(), func(c choice) bool { return c.value == unused })
	for i, a := range choices {
		if !pairs {
			all = append(all, pair{a, a})
			continue
		}
		for _, b := range choices[i+1:] {
			if a.factor != b.factor && complete([]choice{a, b}, factors, nil) != nil {
				all = append(all, pair{a, b})
			}
		}
	}
	return all
}

// uncovered returns the goals that none of the set-ups contains.
func uncovered(goals []pair, setups ...setup) []pair {
	return slices.DeleteFunc(slices.Clone(goals), func(p pair) bool {
		return slices.ContainsFunc(setups, func(s setup) bool {
			return s[p[0].factor] == p[0].value && s[p[1].factor] == p[1].value
		})
	})
}

func shuffled[T any](random *rand.Rand, items []T) []T {
	items = slices.Clone(items)
	random.Shuffle(len(items), func(i, j int) { items[i], items[j] = items[j], items[i] })
	return items
}

// cover returns set-ups that together contain all goals. Each set-up begins with an open goal, and is completed with
// the values that reach the most other open goals.
func cover(random *rand.Rand, open []pair) (setups []setup) {
	for len(open) > 0 {
		partners := map[choice][]choice{}
		for _, p := range open {
			partners[p[0]], partners[p[1]] = append(partners[p[0]], p[1]), append(partners[p[1]], p[0])
		}
		// The goals that a choice reaches now come first. Those that it may reach later break a tie, and then the
		// plainer value wins.
		gain := func(s setup, c choice) int {
			reached := 0
			for _, partner := range partners[c] {
				if s[partner.factor] == partner.value {
					reached++
				}
			}
			return reached*len(open) + len(partners[c])
		}
		order := shuffled(random, factors)
		slices.SortStableFunc(order, func(a, b factor) int { return cmp.Compare(len(b.values), len(a.values)) })
		s := complete(open[random.IntN(len(open))][:], order, gain)
		setups, open = append(setups, s), uncovered(open, s)
	}
	return setups
}
