package certificates

// This file builds a sound chain, and changes it with a few random variations.

import (
	"crypto"
	"crypto/elliptic"
	"encoding/pem"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"
)

// All chains are judged in the middle of this second, as a real clock is never exactly on one.
var now = time.Date(2027, 1, 15, 12, 0, 0, 5e8, time.UTC)

// The keys are shared by all chains of a seed, because RSA keys are slow to generate.
type keyPool struct {
	common  []*key // Quick to use.
	unusual []*key // Of every other type and size, including some that Go refuses.
}

func newKeyPool(seed uint64) *keyPool {
	r := rand.New(rand.NewPCG(seed, 0))
	pool := &keyPool{unusual: []*key{
		rsaKey(r, 768, 65537), rsaKey(r, 1024, 3), rsaKey(r, 1024, 1<<32+1), rsaKey(r, 1024, 65537),
		rsaKey(r, 2048, 65537), ellipticKey(r, elliptic.P224()), ellipticKey(r, elliptic.P384()),
		ellipticKey(r, elliptic.P521()), edwardsKey(r),
	}}
	for range 200 {
		pool.common = append(pool.common, ellipticKey(r, elliptic.P256()))
	}
	return pool
}

// A chain is what one end presents, together with what the other end trusts and expects.
type chain struct {
	*rand.Rand
	keys *keyPool

	path       []*certificate // The issuers as they were built, from the leaf to the root.
	presented  []*certificate // Starts with the leaf.
	trusted    []*certificate
	pemLabel   string
	pemPrefix  string // Precedes the certificates in the CA file.
	pemSuffix  string
	host       string
	variations []string
	// True if a variation has an encoding that some versions of OpenSSL cannot decode.
	mayBeUndecodable bool
}

func pick[T any](c *chain, choices ...T) T { return choices[c.IntN(len(choices))] }

// some returns between 1 and max random choices, which may repeat.
func some[T any](c *chain, max int, choices ...T) (out []T) {
	for range 1 + c.IntN(max) {
		out = append(out, pick(c, choices...))
	}
	return out
}

func (c *chain) oneIn(n int) bool      { return c.IntN(n) == 0 }
func (c *chain) leaf() *certificate    { return c.path[0] }
func (c *chain) root() *certificate    { return c.path[len(c.path)-1] }
func (c *chain) anyLink() *certificate { return pick(c, c.path...) }
func (c *chain) anyCA() *certificate   { return pick(c, c.path[1:]...) }
func (c *chain) newKey() *key          { return pick(c, c.keys.common...) }

// below returns the certificate that the CA has issued.
func (c *chain) below(ca *certificate) *certificate { return c.path[slices.Index(c.path, ca)-1] }

func address(text string) []byte { return element(addressTag, netip.MustParseAddr(text).AsSlice()) }

func keyIDOf(k *key) []byte { return k.public[len(k.public)-20:] }

// issue returns a sound CA certificate. If issuer is nil, it is self-signed.
func (c *chain) issue(name string, issuer *certificate) *certificate {
	out := &certificate{
		version: 2, serial: integer(1 + c.IntN(1<<40)), subject: nameOf(text(utf8Tag, name)),
		notBefore: timeOf(now.Add(-time.Hour)), notAfter: timeOf(now.Add(time.Hour)),
		key: c.newKey(), hash: crypto.SHA256,
	}
	if issuer == nil {
		issuer = out
	}
	out.issuer, out.signer = issuer.subject, issuer.key
	out.set(basicConstraints, true, sequence(derTrue))
	out.set(keyUsage, true, []byte{3, 2, 2, 0x84})
	out.set(subjectKeyID, false, element(4, keyIDOf(out.key)))
	out.set(authorityKeyID, false, sequence(element(0x80, keyIDOf(issuer.key))))
	return out
}

// newChain returns the chain with the given number. It depends only on the arguments.
func newChain(seed uint64, number int, keys *keyPool) *chain {
	c := &chain{Rand: rand.New(rand.NewPCG(seed, uint64(1+number))), keys: keys, pemLabel: "CERTIFICATE"}
	c.path = []*certificate{c.issue("root", nil)}
	for i := range pick(c, 0, 0, 0, 1, 1, 1, 2, 3) {
		c.path = slices.Insert(c.path, 0, c.issue(fmt.Sprint("intermediate ", i), c.path[0]))
	}
	leaf := c.issue("leaf", c.path[0])
	leaf.set(basicConstraints, true, sequence())
	leaf.set(keyUsage, true, []byte{3, 2, 7, 0x80})
	leaf.set(extendedKeyUsage, false, sequence(serverAuth, clientAuth))
	leaf.set(alternativeNames, false, sequence(text(dnsTag, "db.example.com"), address("10.0.0.1")))
	c.path = slices.Insert(c.path, 0, leaf)
	c.presented = slices.Clone(c.path[:len(c.path)-1])
	c.trusted = []*certificate{c.root()}
	c.host = pick(c, "db.example.com", "10.0.0.1")
	for range pick(c, 1, 1, 2, 2, 3) {
		v := pick(c, weightedVariations...)
		c.variations = append(c.variations, v.name)
		v.apply(c)
	}
	return c
}

// A handshake is the encoded form of a chain.
type handshake struct {
	host      string
	caFile    []byte
	presented [][]byte
}

func (c *chain) encode() handshake {
	encoded := map[*certificate][]byte{}
	for _, one := range slices.Concat(c.trusted, c.presented) {
		if encoded[one] == nil {
			encoded[one] = one.encode()
		}
	}
	out := handshake{host: c.host, caFile: []byte(c.pemPrefix)}
	for _, one := range c.trusted {
		out.caFile = append(out.caFile, pem.EncodeToMemory(&pem.Block{Type: c.pemLabel, Bytes: encoded[one]})...)
	}
	out.caFile = append(out.caFile, c.pemSuffix...)
	for _, one := range c.presented {
		out.presented = append(out.presented, encoded[one])
	}
	return out
}
