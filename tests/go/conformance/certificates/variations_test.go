package certificates

// This file lists the ways in which a chain can differ from a sound one. A variation does not know
// whether its result is acceptable. Only Go decides that.

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/x509"
	"fmt"
	"math/big"
	"net"
	"net/netip"
	"slices"
	"time"
)

type variation struct {
	name   string
	weight int
	apply  func(*chain)
}

var variations = []variation{
	{"key identifiers", 12, varyKeyIdentifiers},
	{"renewed CA", 8, renewCA},
	{"serial number", 6, varySerial},
	{"subject", 8, varySubject},
	{"issuer name", 5, varyIssuerName},
	{"alternative names", 14, varyAlternativeNames},
	{"name constraints", 40, constrainNames},
	{"policies", 24, varyPolicies},
	{"basic constraints", 10, varyBasicConstraints},
	{"key usage", 6, varyKeyUsage},
	{"extended key usage", 10, varyExtendedKeyUsage},
	{"other extension", 8, addExtension},
	{"missing extension", 6, removeExtension},
	{"damaged extension", 16, damageExtension},
	{"version", 6, varyVersion},
	{"validity", 10, varyValidity},
	{"time format", 6, varyTimeFormat},
	{"key type", 10, varyKeyType},
	{"public key encoding", 6, varyPublicKey},
	{"signature", 8, varySignature},
	{"order and duplicates", 10, varyOrder},
	{"trust anchors", 10, varyAnchors},
	{"namesakes", 12, addNamesakes},
	{"cross-signing and loops", 8, crossSign},
	{"many candidates", 1, addManyCandidates},
	{"CA file", 4, varyCAFile},
	{"surplus field", 1, addSurplusField},
}

var weightedVariations = func() (out []variation) {
	for _, v := range variations {
		out = append(out, slices.Repeat([]variation{v}, v.weight)...)
	}
	return out
}()

func varyKeyIdentifiers(c *chain) {
	ca := c.anyCA()
	id := element(0x80, pick(c, keyIDOf(ca.key), randomBytes(c.Rand, 20), nil))
	issuer := element(0xa1, element(directoryTag, pick(c, ca.issuer, nameOf(text(utf8Tag, "other")))))
	serial := append([]byte{0x82}, pick(c, ca.serial, integer(7))[1:]...)
	c.below(ca).set(authorityKeyID, c.oneIn(15),
		pick(c, sequence(id), sequence(id, issuer, serial), sequence(issuer, serial), sequence()))
	if c.oneIn(2) {
		c.anyLink().set(subjectKeyID, c.oneIn(15), element(4, randomBytes(c.Rand, pick(c, 0, 8, 20))))
	}
}

// renewCA trusts a root with the same name and key, instead of or beside the old one.
func renewCA(c *chain) {
	renewed := c.root().clone()
	renewed.serial = integer(2)
	renewed.set(subjectKeyID, false, element(4, randomBytes(c.Rand, 20)))
	if c.oneIn(3) {
		pick(c, renewed, c.root()).notAfter = timeOf(now.Add(-time.Minute))
	}
	c.trusted = pick(c, []*certificate{renewed}, append([]*certificate{renewed}, c.trusted...),
		append(slices.Clone(c.trusted), renewed))
}

func varySerial(c *chain) {
	c.anyLink().serial = pick(c, integer(0), integer(-1), integer(-1<<20), integer(128), c.root().serial,
		element(2, []byte{1}, randomBytes(c.Rand, 30)), element(2, []byte{0, 1}), element(2))
}

func (c *chain) randomName() []byte {
	value := text(pick[byte](c, utf8Tag, printableTag, ia5Tag, t61Tag, bmpTag, numericTag, universalTag),
		pick(c, "root", "leaf", "1234", "a@b", "*.a&b", "j\xf6rg", "jörg", "\x00a\x00\x00", "\xd8\x00", ""))
	organization := sequence(oid(2, 5, 4, 10), value)
	return pick(c, nameOf(value), nameOf(value), sequence(), c.root().subject, c.leaf().subject,
		sequence(element(0x31, organization, commonNameAttribute(text(utf8Tag, "x")))),
		sequence(element(0x31), element(0x31, organization)))
}

// varySubject renames a certificate, and keeps the names of the chain connected.
func varySubject(c *chain) {
	link := c.anyLink()
	link.subject = c.randomName()
	if link != c.leaf() {
		c.below(link).issuer = link.subject
	}
	if link == c.root() && c.oneIn(2) {
		link.issuer = link.subject
	}
}

// varyIssuerName spells an issuer in a way that RFC 5280 takes for the same name.
func varyIssuerName(c *chain) {
	link := pick(c, c.below(c.root()), c.below(c.root()), c.root())
	link.issuer = nameOf(pick(c, text(printableTag, "root"), text(utf8Tag, "ROOT"), text(utf8Tag, " root "),
		text(bmpTag, "\x00r\x00o\x00o\x00t")))
}

var (
	domains = []string{"db.example.com", "DB.Example.COM", "example.com", "*.example.com", "*.com",
		"a.db.example.com", "notexample.com", "example.org", "a-db.example.com", "*b.example.com"}
	oddDomains = []string{"", "*", "db.example.com.", ".example.com", "db..com", "db.*.com", "a b.com",
		"d_b.example.com", "10.0.0.1", "dé.com", "db.example.com\x00.org", "-a.example.com"}
	addresses = []string{"10.0.0.1", "10.0.1.1", "192.168.0.1", "::1", "fd00::1", "::ffff:10.0.0.1"}
	mailboxes = []string{"a@example.com", "A@example.com", "a@EXAMPLE.com", "a@db.example.com",
		"b@example.org", `"a"@example.com`, `"a b"@example.com`, `\a@example.com`, "a@*.example.com"}
	oddMailboxes = []string{"a", "@example.com", "a@", "a.@example.com", "a..b@example.com", `""@example.com`,
		"a b@example.com", `"a@example.com`, "a@b@example.com", "a@example.com.", "\"\t\"@example.com"}
	uris = []string{"spiffe://example.com/ns/a", "https://db.example.com:2379/", "https://EXAMPLE.com",
		"spiffe://example.org", "https://u:p@example.com/?q#f", "//example.com"}
	oddURIs = []string{"urn:uuid:1", "https://10.0.0.1", "https://[::1]:1", "https://[10.0.0.1]", "", "*", ":a",
		"https://example.com:x", "https://example.com:", "https://example.com.", "https://example.com.:1",
		"https://a b", "https://example.com/%zz", "https://example.com?%zz", "https://example.com#%zz",
		"a/b:c", "1a:b", "db://a:1,b:2", "https://a:1,b:2", "https://%41.com", "https://a%25.example.com",
		"https://u^@example.com", "file:///a", "///a", "https://:1", "https://[fe80::1%25e]", "a:\x01"}
)

func (c *chain) randomAlternativeName() []byte {
	if c.oneIn(6) {
		return pick(c, text(dnsTag, pick(c, oddDomains...)), text(mailTag, pick(c, oddMailboxes...)),
			text(uriTag, pick(c, oddURIs...)), text(uriTag, pick(c, oddURIs...)),
			pick(c, element(addressTag, randomBytes(c.Rand, 5)), element(directoryTag, c.root().subject),
				text(0x88, "\x2a\x03"), text(0xa2, "db.example.com"), text(2, "db.example.com")))
	}
	return pick(c, text(dnsTag, pick(c, domains...)), text(dnsTag, pick(c, domains...)),
		address(pick(c, addresses...)), text(mailTag, pick(c, mailboxes...)), text(uriTag, pick(c, uris...)))
}

func varyAlternativeNames(c *chain) {
	var names []byte
	for range c.IntN(4) {
		names = append(names, c.randomAlternativeName()...)
	}
	pick(c, c.leaf(), c.leaf(), c.anyLink()).set(alternativeNames, c.oneIn(4), sequence(names))
	if c.oneIn(2) {
		c.host = pick(c, "db.example.com.", "DB.example.com", "example.com", "a.db.example.com", "d_b.example.com",
			"*.example.com", "-a.example.com", "[::1]", "::ffff:10.0.0.1", "[10.0.0.1]", "leaf")
	}
}

func (c *chain) randomConstraint(kind byte) []byte {
	domain := pick(c, "example.com", "example.com", ".example.com", "db.example.com", "EXAMPLE.com", "com",
		"example.org", "b.example.com", "")
	if c.oneIn(25) {
		return pick(c, text(kind, pick(c, oddDomains...)), text(kind, "."), element(directoryTag, c.leaf().subject),
			text(mailTag, pick(c, oddMailboxes...)), text(addressTag, "\x0a\x00\x00\x00\xff\x00\xff\x00"))
	}
	if kind == addressTag {
		prefix := netip.MustParsePrefix(pick(c, "10.0.0.0/8", "10.0.0.0/24", "10.0.0.1/32", "0.0.0.0/0",
			"192.168.0.0/17", "10.0.1.9/16", "::/0", "fd00::/8", "::ffff:10.0.0.0/104"))
		return element(kind, prefix.Addr().AsSlice(), net.CIDRMask(prefix.Bits(), prefix.Addr().BitLen()))
	}
	if kind == mailTag && c.oneIn(2) {
		return text(kind, pick(c, mailboxes...))
	}
	return text(kind, domain)
}

// constrainNames gives a certificate a name, and a CA constraints that are mostly of the same kind.
func constrainNames(c *chain) {
	name := c.randomAlternativeName()
	holder := pick(c, c.leaf(), c.leaf(), c.leaf(), c.anyLink())
	holder.set(alternativeNames, false, sequence(name, pick(c, nil, address("10.0.0.1"))))
	c.host = "10.0.0.1"
	if c.oneIn(10) { // The common name looks like a host, and is the only name.
		c.leaf().remove(alternativeNames)
		c.leaf().subject = nameOf(text(utf8Tag, "db.example.org"))
	}
	var lists []byte
	for _, tag := range pick(c, []byte{0xa0}, []byte{0xa1}, []byte{0xa0, 0xa1}) {
		var subtrees []byte
		for _, kind := range some(c, 3, name[0], name[0], name[0], name[0], dnsTag, addressTag, mailTag, uriTag) {
			subtrees = append(subtrees, sequence(c.randomConstraint(kind))...)
		}
		lists = append(lists, element(tag, subtrees)...)
	}
	pick(c, c.anyCA(), c.anyCA(), c.anyLink()).set(nameConstraints, c.oneIn(2), sequence(lists))
}

func varyPolicies(c *chain) {
	anyPolicy, first, second := oid(2, 5, 29, 32, 0), oid(1, 2, 3, 1), oid(1, 2, 3, 2)
	count := func(tag byte) []byte { return element(tag, []byte{pick[byte](c, 0, 0, 0, 1, 2, 0xff)}) }
	for _, link := range c.path {
		if !c.oneIn(10) {
			link.set(policies, c.oneIn(4), pick(c, sequence(sequence(first)), sequence(sequence(second)),
				sequence(sequence(anyPolicy)), sequence(sequence(first), sequence(second)),
				sequence(sequence(first), sequence(anyPolicy))))
		}
		if c.oneIn(3) {
			mappings := some(c, 2, sequence(first, second), sequence(first, second), sequence(second, first),
				sequence(first, first), pick(c, sequence(anyPolicy, first), sequence(first, anyPolicy)))
			link.set(policyMappings, c.oneIn(2), sequence(mappings...))
		}
		if c.oneIn(2) {
			link.set(policyConstraints, true, sequence(pick(c, count(0x80), count(0x80), nil), pick(c, count(0x81), nil)))
		}
		if c.oneIn(4) {
			link.set(inhibitAnyPolicy, true, count(2))
		}
	}
}

func varyBasicConstraints(c *chain) {
	isCA := pick(c, derTrue, derTrue, derTrue, derTrue, derTrue, nil, []byte{1, 1, 0}, []byte{1, 1, 1})
	length := pick(c, nil, integer(0), integer(0), integer(1), integer(2), integer(1<<40), integer(-1))
	c.anyLink().set(basicConstraints, c.oneIn(2), sequence(isCA, length))
}

func varyKeyUsage(c *chain) {
	bits := pick(c, []byte{0}, []byte{0, 0}, []byte{2, 4}, []byte{0, 4}, []byte{3, 4}, []byte{7, 0x80},
		[]byte{5, 0x20}, []byte{1, 2}, []byte{7, 0, 0x80}, []byte{6, 0, 0x40})
	c.anyLink().set(keyUsage, c.oneIn(2), element(3, bits))
}

func varyExtendedKeyUsage(c *chain) {
	for _, link := range some(c, 2, c.path...) {
		usages := some(c, 3, serverAuth, serverAuth, clientAuth, clientAuth, oid(2, 5, 29, 37, 0), nil,
			oid(1, 3, 6, 1, 5, 5, 7, 3, 3), oid(2, 16, 840, 1, 113730, 4, 1), oid(1, 2, 3), oid(1, 2, 1<<31))
		link.set(extendedKeyUsage, c.oneIn(3), sequence(usages...))
	}
}

// addExtension adds an extension that rarely matters, or repeats one.
func addExtension(c *chain) {
	link, url := c.anyLink(), text(uriTag, "http://example.com/ca")
	added := pick(c,
		extension{id: oid(1, 2, 3, 4), value: derNull},
		extension{id: oid(2, 16, 840, 1, 113730, 1, 1), value: []byte{3, 2, 6, 0x40}}, // Netscape's type.
		extension{id: oid(1, 3, 6, 1, 5, 5, 7, 1, 14), // A proxy certificate.
			value: sequence(sequence(oid(1, 3, 6, 1, 5, 5, 7, 21, 1)))},
		extension{id: oid(2, 5, 29, 18), value: derNull}, // The issuer's alternative names.
		extension{id: crlPoints, value: sequence(sequence(element(0xa0, element(pick[byte](c, 0xa0, 0xa0, 0xa1), url))))},
		extension{id: authorityAccess, value: sequence(sequence(oid(1, 3, 6, 1, 5, 5, 7, 48, 2), url))})
	added.critical = c.oneIn(3)
	if len(link.extensions) > 0 && c.oneIn(5) {
		added = pick(c, link.extensions...)
	}
	link.extensions = append(link.extensions, slices.Repeat([]extension{added}, pick(c, 1, 1, 1, 1, 2))...)
}

func removeExtension(c *chain) {
	link := c.anyLink()
	link.extensions = slices.DeleteFunc(link.extensions, func(extension) bool { return c.oneIn(3) })
}

func (c *chain) damaged(value []byte) []byte {
	if len(value) == 0 {
		return derNull
	}
	at := c.IntN(len(value))
	replace := func(b byte) []byte { return slices.Concat(value[:at], []byte{b}, value[at+1:]) }
	return pick(c, value[:at], slices.Concat(value, derNull), replace(value[at]^1<<c.IntN(8)),
		replace(value[at]+1), replace(byte(c.Uint32())), slices.Concat(value[:1], []byte{0x81}, value[1:]))
}

func damageExtension(c *chain) {
	pick(c, addExtension, constrainNames, varyAlternativeNames, varyPolicies, varyKeyIdentifiers)(c)
	if link := c.anyLink(); len(link.extensions) > 0 {
		// Prefer the last extension, which a variation may just have added.
		e := &link.extensions[pick(c, len(link.extensions)-1, c.IntN(len(link.extensions)))]
		e.value = c.damaged(e.value)
	}
}

func varyVersion(c *chain) {
	link := c.anyLink()
	link.version = pick(c, 0, 0, 0, 1, 2, 3)
	if c.oneIn(2) {
		link.extensions = nil
	}
	if c.oneIn(4) {
		link.uniqueID = element(pick[byte](c, 0x81, 0x82), []byte{0, 1})
	}
}

func varyValidity(c *chain) {
	link := c.anyLink()
	offset := pick(c, -time.Hour, -time.Second, 0, time.Second, time.Hour)
	*pick(c, &link.notBefore, &link.notAfter) = timeOf(now.Add(offset))
}

func varyTimeFormat(c *chain) {
	link := c.anyLink()
	*pick(c, &link.notBefore, &link.notAfter) = pick(c,
		text(utcTimeTag, pick(c, "491231235959Z", "500101000000Z", "2701151100Z", "2701151300Z",
			"270115123000+0100", "270115113000-0100", "270115113000+0000", "270230000000Z", "270115110060Z",
			"270115110000")),
		text(generalizedTimeTag, pick(c, "99991231235959Z", "00010101000000Z", "20270115110000Z", "20280229000000Z",
			"21000229000000Z", "20270115110000.5Z", "202701151100Z", "20270115123000+0100", "20270115240000Z")))
	c.mayBeUndecodable = true // OpenSSL 3.5 demands the seconds.
}

func (c *chain) replaceKey(link *certificate, k *key) {
	link.key = k
	if link != c.leaf() {
		c.below(link).signer = k
	}
	if link == c.root() {
		link.signer = k
	}
}

func varyKeyType(c *chain) {
	link := c.anyLink()
	c.replaceKey(link, pick(c, pick(c, c.keys.unusual...), pick(c, c.keys.unusual...), c.anyLink().key))
	if link != c.leaf() && c.oneIn(2) {
		c.below(link).hash = pick(c, crypto.SHA1, crypto.SHA256, crypto.SHA384, crypto.SHA512)
	}
}

// varyPublicKey gives an odd key to a link, or to a presented certificate that no chain needs.
func varyPublicKey(c *chain) {
	link := c.anyLink()
	if c.oneIn(2) {
		link = c.issue("unrelated", nil)
		c.presented = append(c.presented, link)
	}
	private := c.newKey().private.(*ecdsa.PrivateKey)
	point := must(private.PublicKey.Bytes())
	x, y := new(big.Int).SetBytes(point[1:33]), new(big.Int).SetBytes(point[33:])
	ecPublicKey, p256 := oid(1, 2, 840, 10045, 2, 1), oid(1, 2, 840, 10045, 3, 1, 7)
	rsaOfSize := func(bits uint) []byte {
		modulus := new(big.Int).Lsh(big.NewInt(1), bits-1)
		return bitString(x509.MarshalPKCS1PublicKey(&rsa.PublicKey{N: modulus.SetBit(modulus, 0, 1), E: 65537}))
	}
	rsaEncryption := oid(1, 2, 840, 113549, 1, 1, 1)
	odd := &key{private, pick(c,
		sequence(sequence(ecPublicKey, p256), bitString(elliptic.MarshalCompressed(elliptic.P256(), x, y))),
		sequence(sequence(ecPublicKey, p256), bitString(append(point[:64:64], point[64]^1))),
		sequence(sequence(ecPublicKey, oid(1, 3, 132, 0, 10)), bitString(point)),
		sequence(sequence(oid(1, 3, 101, 113)), bitString(randomBytes(c.Rand, 57))), // Ed448.
		sequence(sequence(oid(1, 3, 101, 110)), bitString(randomBytes(c.Rand, 32))), // X25519.
		sequence(sequence(oid(1, 3, 101, 112), derNull), bitString(randomBytes(c.Rand, 32))),
		sequence(sequence(oid(1, 2, 840, 10040, 4, 1), sequence(integer(23), integer(11), integer(4))),
			bitString(integer(pick(c, 8, 0)))), // DSA.
		sequence(sequence(rsaEncryption, derNull), rsaOfSize(pick[uint](c, 1023, 1024, 8192, 8193))),
		sequence(sequence(rsaEncryption), rsaOfSize(2048)),
		sequence(sequence(oid(1, 2, 840, 113549, 1, 1, 10)), rsaOfSize(2048)))} // Only for PSS.
	if slices.Contains(c.path, link) {
		c.replaceKey(link, odd)
	} else {
		link.key = odd
	}
}

func varySignature(c *chain) {
	link := c.anyLink()
	switch c.IntN(6) {
	case 0:
		link.damagedSignature = true
	case 1:
		link.signer = c.newKey()
	case 2:
		link.otherAlgorithm = true
	case 3:
		ca := c.anyCA()
		c.replaceKey(ca, c.keys.unusual[slices.IndexFunc(c.keys.unusual, func(k *key) bool { return len(k.public) > 256 })])
		link = c.below(ca)
		link.hash = pick(c, crypto.SHA224, crypto.SHA256, crypto.SHA384, crypto.SHA512)
		link.pssSaltBytes = pick(c, link.hash.Size(), link.hash.Size(), 20)
	default:
		link.hash = pick(c, crypto.SHA1, crypto.SHA224, crypto.SHA384, crypto.SHA512)
	}
}

// present adds a certificate at a random place after the leaf.
func (c *chain) present(added *certificate) {
	c.presented = slices.Insert(c.presented, 1+c.IntN(len(c.presented)), added)
}

func varyOrder(c *chain) {
	for range c.IntN(3) {
		c.present(c.anyLink())
	}
	rest := pick(c, c.presented[1:], c.presented[1:], c.presented[1:], c.presented)
	c.Shuffle(len(rest), func(i, j int) { rest[i], rest[j] = rest[j], rest[i] })
	if c.oneIn(4) {
		c.presented = c.presented[:max(1, len(c.presented)-1)]
	}
}

func varyAnchors(c *chain) {
	if c.oneIn(4) {
		c.leaf().issuer, c.leaf().signer = c.leaf().subject, c.leaf().key
	}
	c.trusted = some(c, 3, c.leaf(), c.anyLink(), c.anyCA(), c.issue("root", nil), c.issue("other", nil))
}

// namesake returns a certificate with the subject of ca, which may have its key, and may be unfit.
func (c *chain) namesake(ca *certificate) *certificate {
	out := ca.clone()
	out.serial = integer(c.IntN(1 << 40))
	if c.oneIn(2) {
		out.key = c.newKey()
	}
	switch c.IntN(8) {
	case 0:
		out.notAfter = timeOf(now.Add(-time.Minute))
	case 1:
		out.signer = c.newKey()
	case 2:
		out.issuer, out.signer = out.subject, pick(c, out.key, ca.key)
	case 3:
		out.set(extendedKeyUsage, false, sequence(serverAuth))
	case 4:
		out.set(nameConstraints, true, sequence(element(0xa0, sequence(text(dnsTag, "example.org")))))
	case 5:
		out.set(subjectKeyID, false, element(4, randomBytes(c.Rand, 20)))
	case 6:
		out.remove(basicConstraints)
	}
	return out
}

func addNamesakes(c *chain) {
	for _, ca := range some(c, 4, c.path[1:]...) {
		if c.oneIn(3) {
			c.trusted = slices.Insert(c.trusted, c.IntN(len(c.trusted)+1), c.namesake(ca))
		} else {
			c.present(c.namesake(ca))
		}
	}
	if c.oneIn(3) { // Only a namesake can then complete the chain.
		c.anyCA().notAfter = timeOf(now.Add(-time.Minute))
	}
}

// crossSign lets another root, or a certificate of the chain itself, sign a CA too.
func crossSign(c *chain) {
	other := c.issue("other root", nil)
	for _, ca := range some(c, 3, append(slices.Clone(c.path[1:]), other)...) {
		crossed, issuer := ca.clone(), pick(c, other, other, c.anyLink())
		crossed.issuer, crossed.signer = issuer.subject, issuer.key
		if c.oneIn(4) {
			crossed.set(alternativeNames, false, sequence(text(dnsTag, pick(c, domains...))))
		}
		c.present(crossed)
	}
	if c.oneIn(2) {
		c.trusted = append(pick(c, c.trusted, nil), other)
	}
}

// addManyCandidates brings the search close to Go's limit of 100 attempts, from either side.
func addManyCandidates(c *chain) {
	ca := c.anyCA()
	var added []*certificate
	switch c.IntN(4) {
	case 0: // One attempt each.
		for range 94 + c.IntN(9) {
			decoy := ca.clone()
			decoy.serial, decoy.key = integer(len(added)), c.newKey()
			added = append(added, decoy)
		}
	case 1: // Two attempts each, because only the second signature is wrong.
		for range 46 + c.IntN(6) {
			decoy := ca.clone()
			decoy.serial, decoy.damagedSignature = integer(len(added)), true
			added = append(added, decoy)
		}
	case 2: // Duplicates count once.
		added = slices.Repeat([]*certificate{c.namesake(ca)}, 105)
	case 3: // One long chain.
		issuer := c.issue("far root", nil)
		c.trusted = []*certificate{issuer}
		for i := range 94 + c.IntN(7) {
			issuer = c.issue(fmt.Sprint("link ", i), issuer)
			c.present(issuer)
		}
		c.root().issuer, c.root().signer = issuer.subject, issuer.key
		c.present(c.root())
	}
	if ca == c.root() {
		c.trusted = append(added, c.trusted...)
	} else {
		c.presented = slices.Insert(c.presented, pick(c, 1, 1, len(c.presented)), added...)
	}
}

func varyCAFile(c *chain) {
	const begin, end = "-----BEGIN CERTIFICATE-----\n", "-----END CERTIFICATE-----\n"
	c.pemLabel = pick(c, "CERTIFICATE", "CERTIFICATE", "X509 CERTIFICATE", "TRUSTED CERTIFICATE", "CA")
	*pick(c, &c.pemPrefix, &c.pemSuffix) = pick(c, "# A comment\n", "\r\n", begin+"MIIB\n", begin+"!!!!\n"+end,
		begin+"MIIB\n"+end)
}

func addSurplusField(c *chain) {
	c.anyLink().extraField = derNull
	c.mayBeUndecodable = true
}
