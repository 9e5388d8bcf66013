package certificates

// This file encodes and signs certificates. It does not use x509.CreateCertificate, because that
// function refuses to write most of the defects that the comparison is about.

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	cryptorand "crypto/rand"
	"crypto/rsa"
	_ "crypto/sha1"
	"crypto/x509"
	"encoding/asn1"
	"math/big"
	"math/rand/v2"
	"slices"
	"time"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// element returns the DER element with the given tag and contents.
func element(tag byte, contents ...[]byte) []byte {
	body := bytes.Join(contents, nil)
	if len(body) < 0x80 {
		return append([]byte{tag, byte(len(body))}, body...)
	}
	length := big.NewInt(int64(len(body))).Bytes()
	return slices.Concat([]byte{tag, 0x80 | byte(len(length))}, length, body)
}

func sequence(contents ...[]byte) []byte { return element(0x30, contents...) }
func text(tag byte, value string) []byte { return element(tag, []byte(value)) }
func bitString(value []byte) []byte      { return element(3, []byte{0}, value) }
func integer(value int) []byte           { return must(asn1.Marshal(value)) }
func oid(numbers ...int) []byte          { return must(asn1.Marshal(asn1.ObjectIdentifier(numbers))) }

// The tags of strings, times and alternative names.
const (
	utf8Tag, numericTag, printableTag, t61Tag, ia5Tag, universalTag, bmpTag = 12, 18, 19, 20, 22, 28, 30
	utcTimeTag, generalizedTimeTag                                          = 23, 24
	mailTag, dnsTag, directoryTag, uriTag, addressTag                       = 0x81, 0x82, 0xa4, 0x86, 0x87
)

var (
	derTrue = []byte{1, 1, 0xff}
	derNull = []byte{5, 0}

	subjectKeyID      = oid(2, 5, 29, 14)
	keyUsage          = oid(2, 5, 29, 15)
	alternativeNames  = oid(2, 5, 29, 17)
	basicConstraints  = oid(2, 5, 29, 19)
	nameConstraints   = oid(2, 5, 29, 30)
	crlPoints         = oid(2, 5, 29, 31)
	policies          = oid(2, 5, 29, 32)
	policyMappings    = oid(2, 5, 29, 33)
	authorityKeyID    = oid(2, 5, 29, 35)
	policyConstraints = oid(2, 5, 29, 36)
	extendedKeyUsage  = oid(2, 5, 29, 37)
	inhibitAnyPolicy  = oid(2, 5, 29, 54)
	authorityAccess   = oid(1, 3, 6, 1, 5, 5, 7, 1, 1)
	serverAuth        = oid(1, 3, 6, 1, 5, 5, 7, 3, 1)
	clientAuth        = oid(1, 3, 6, 1, 5, 5, 7, 3, 2)
)

func commonNameAttribute(value []byte) []byte { return sequence(oid(2, 5, 4, 3), value) }

func nameOf(value []byte) []byte { return sequence(element(0x31, commonNameAttribute(value))) }

func timeOf(t time.Time) []byte { return text(utcTimeTag, t.UTC().Format("060102150405Z")) }

type extension struct {
	id       []byte
	critical bool
	value    []byte
}

// A key is a private key with the encoding of its public half.
type key struct {
	private crypto.Signer
	public  []byte
}

func keyOf(private crypto.Signer) *key {
	return &key{private, must(x509.MarshalPKIXPublicKey(private.Public()))}
}

func randomBytes(r *rand.Rand, n int) []byte {
	out := make([]byte, n)
	for i := range out {
		out[i] = byte(r.Uint32())
	}
	return out
}

func ellipticKey(r *rand.Rand, curve elliptic.Curve) *key {
	scalar := randomBytes(r, (curve.Params().BitSize+7)/8)
	scalar[0] = 0 // This keeps the scalar below the order of the curve.
	return keyOf(must(ecdsa.ParseRawPrivateKey(curve, scalar)))
}

func edwardsKey(r *rand.Rand) *key { return keyOf(ed25519.NewKeyFromSeed(randomBytes(r, 32))) }

// rsaKey derives the key from r, which rsa.GenerateKey would not. bits is a multiple of 16.
func rsaKey(r *rand.Rand, bits, exponent int) *key {
	one, e := big.NewInt(1), big.NewInt(int64(exponent))
	prime := func() (p, below *big.Int) {
		for {
			raw := randomBytes(r, bits/16)
			raw[0] |= 0xc0
			p = new(big.Int).SetBytes(raw)
			below = new(big.Int).Sub(p, one)
			if p.ProbablyPrime(0) && new(big.Int).ModInverse(e, below) != nil {
				return p, below
			}
		}
	}
	p, belowP := prime()
	q, belowQ := prime()
	private := &rsa.PrivateKey{
		PublicKey: rsa.PublicKey{N: new(big.Int).Mul(p, q), E: exponent},
		D:         new(big.Int).ModInverse(e, belowP.Mul(belowP, belowQ)),
		Primes:    []*big.Int{p, q},
	}
	private.Precompute()
	return keyOf(private)
}

// A certificate describes what encode writes. Most fields are in DER.
type certificate struct {
	version             int // As in the encoding, 2 means version 3.
	serial              []byte
	issuer, subject     []byte
	notBefore, notAfter []byte
	key                 *key
	uniqueID            []byte
	extensions          []extension
	extraField          []byte // Follows the extensions.

	signer           *key
	hash             crypto.Hash
	pssSaltBytes     int  // If it is positive, an RSA key signs with PSS.
	otherAlgorithm   bool // Makes the two algorithm fields differ.
	damagedSignature bool
}

func (c *certificate) clone() *certificate {
	out := *c
	out.extensions = slices.Clone(c.extensions)
	return &out
}

func (c *certificate) remove(id []byte) {
	c.extensions = slices.DeleteFunc(c.extensions, func(e extension) bool { return bytes.Equal(e.id, id) })
}

func (c *certificate) set(id []byte, critical bool, value []byte) {
	c.remove(id)
	c.extensions = append(c.extensions, extension{id, critical, value})
}

// The last numbers of the OIDs of each digest, and of its RSA and ECDSA signatures.
var digestNumbers = map[crypto.Hash]struct{ alone, rsa, ecdsa int }{
	crypto.SHA1:   {0, 5, 0},
	crypto.SHA224: {4, 14, 1},
	crypto.SHA256: {1, 11, 2},
	crypto.SHA384: {2, 12, 3},
	crypto.SHA512: {3, 13, 4},
}

func (c *certificate) usesPSS() bool {
	private, isRSA := c.signer.private.(*rsa.PrivateKey)
	return isRSA && c.pssSaltBytes > 0 && c.hash != crypto.SHA1 && private.Size() >= 256
}

func (c *certificate) algorithm() []byte {
	numbers := digestNumbers[c.hash]
	switch c.signer.private.(type) {
	case ed25519.PrivateKey:
		return sequence(oid(1, 3, 101, 112))
	case *ecdsa.PrivateKey:
		if c.hash == crypto.SHA1 {
			return sequence(oid(1, 2, 840, 10045, 4, 1))
		}
		return sequence(oid(1, 2, 840, 10045, 4, 3, numbers.ecdsa))
	}
	if !c.usesPSS() {
		return sequence(oid(1, 2, 840, 113549, 1, 1, numbers.rsa), derNull)
	}
	digest := digestAlgorithm(c.hash)
	return sequence(oid(1, 2, 840, 113549, 1, 1, 10), sequence(
		element(0xa0, digest),
		element(0xa1, sequence(oid(1, 2, 840, 113549, 1, 1, 8), digest)),
		element(0xa2, integer(c.pssSaltBytes))))
}

func digestAlgorithm(hash crypto.Hash) []byte {
	if hash == crypto.SHA1 {
		return sequence(oid(1, 3, 14, 3, 2, 26), derNull)
	}
	return sequence(oid(2, 16, 840, 1, 101, 3, 4, 2, digestNumbers[hash].alone), derNull)
}

func (c *certificate) sign(body []byte) []byte {
	if private, ok := c.signer.private.(ed25519.PrivateKey); ok {
		return ed25519.Sign(private, body)
	}
	hasher := c.hash.New()
	hasher.Write(body)
	digest := hasher.Sum(nil)
	private, isRSA := c.signer.private.(*rsa.PrivateKey)
	switch {
	case c.usesPSS():
		options := &rsa.PSSOptions{SaltLength: c.pssSaltBytes}
		return must(rsa.SignPSS(cryptorand.Reader, private, c.hash, digest, options))
	case isRSA && (private.N.BitLen() < 1024 || private.E >= 1<<31):
		// Go refuses to sign with such a key, so pad the digest as PKCS #1 describes.
		info := sequence(digestAlgorithm(c.hash), element(4, digest))
		padding := bytes.Repeat([]byte{0xff}, private.Size()-len(info)-3)
		number := new(big.Int).SetBytes(slices.Concat([]byte{1}, padding, []byte{0}, info))
		return number.Exp(number, private.D, private.N).FillBytes(make([]byte, private.Size()))
	}
	return must(c.signer.private.Sign(nil, digest, c.hash))
}

func (c *certificate) encode() []byte {
	var version, extensions []byte
	if c.version != 0 {
		version = element(0xa0, integer(c.version))
	}
	for _, e := range c.extensions {
		var critical []byte
		if e.critical {
			critical = derTrue
		}
		extensions = append(extensions, sequence(e.id, critical, element(4, e.value))...)
	}
	if extensions != nil {
		extensions = element(0xa3, sequence(extensions))
	}
	algorithm := c.algorithm()
	body := sequence(version, c.serial, algorithm, c.issuer, sequence(c.notBefore, c.notAfter),
		c.subject, c.key.public, c.uniqueID, extensions, c.extraField)
	signature := c.sign(body)
	if c.damagedSignature {
		signature[len(signature)-1] ^= 1
	}
	if c.otherAlgorithm {
		algorithm = sequence(oid(1, 2, 840, 10045, 4, 3, 4), derNull)
	}
	return sequence(body, algorithm, bitString(signature))
}
