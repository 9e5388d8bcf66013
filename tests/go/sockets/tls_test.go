package sockets

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/hex"
	"hash"
	"math/big"
	"net"
	"regexp"
	"slices"
	"strings"
	"time"
)

// The numbers are from RFC 8446.
const (
	recordChangeCipherSpec, recordAlert, recordHandshake, recordData = 20, 21, 22, 23

	messageClientHello, messageTicket, messageCertificate, messageKeyUpdate = 1, 4, 11, 24

	recordBytesMax = 16 << 10
)

// number returns `value` as a big-endian number of `width` bytes.
func number(width, value int) []byte {
	out := make([]byte, width)
	for i := range out {
		out[i] = byte(value >> (8 * (width - 1 - i)))
	}
	return out
}

// vector returns the parts behind their total length, which takes `width` bytes.
func vector(width int, parts ...[]byte) []byte {
	contents := slices.Concat(parts...)
	return append(number(width, len(contents)), contents...)
}

// fill repeats `item` as often as it fits into `size` bytes, but at least once.
func fill[T string | []byte](item T, size int) []byte {
	return bytes.Repeat([]byte(item), max(1, size/len(item)))
}

func record(kind byte, contents []byte) []byte {
	return append([]byte{kind, 3, 3}, vector(2, contents)...)
}

// incompleteRecord returns a record that announces more than it has.
func incompleteRecord(d *dice) []byte {
	whole := record(recordData, make([]byte, recordBytesMax))
	return whole[:d.size("record-sent", recordBytesMax)]
}

// clientHello returns records with a ClientHello. Its lists may be long, and it may be incomplete.
func clientHello(d *dice, bytesMax int) []byte {
	long := pick(d, "long-list", "none", "ciphers", "groups", "shares", "signatures", "protocols",
		"authorities", "responders", "ticket", "identities", "padding")
	size := d.size("list-bytes", 64_000)
	list := func(name string, item []byte) []byte {
		if name == long {
			return fill(item, size)
		}
		return nil
	}
	extension := func(kind int, parts ...[]byte) []byte {
		return append(number(2, kind), vector(2, parts...)...)
	}
	x25519, p256, unknown := number(2, 29), number(2, 23), number(2, 0x7a7a)
	extensions := slices.Concat(
		extension(10, vector(2, list("groups", p256), x25519, p256, unknown)),
		extension(13, vector(2, list("signatures", number(2, 0x0403)), number(2, 0x0403))),
		extension(16, vector(2, list("protocols", []byte("\x01a")), []byte("\x02h2"))),
		extension(47, vector(2, list("authorities", vector(2, emptyName)), vector(2, emptyName))),
		extension(5, []byte{1}, vector(2, list("responders", vector(2, []byte{0xa2, 2, 4, 0}))), vector(2)),
		extension(35, list("ticket", []byte{1})),
		extension(21, list("padding", []byte{0})))
	if pick(d, "version", "1.2", "1.3") == "1.3" {
		share := slices.Concat(x25519, vector(2, fill([]byte{9}, 32)))
		if d.oneIn(4, "hello-retry") {
			share = nil
		}
		extensions = slices.Concat(extensions,
			extension(43, vector(1, number(2, tls.VersionTLS13))),
			extension(45, vector(1, []byte{1})),
			extension(51, vector(2, list("shares", slices.Concat(unknown, vector(2, []byte{1}))), share)))
		if identities := list("identities", append(vector(2, []byte{1}), 0, 0, 0, 0)); identities != nil {
			extensions = append(extensions, extension(41, vector(2, identities), vector(2, vector(1, make([]byte, 32))))...)
		}
	}
	suites := slices.Concat(number(2, int(tls.TLS_AES_128_GCM_SHA256)),
		number(2, int(tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256)))
	body := slices.Concat(number(2, tls.VersionTLS12), make([]byte, 32), vector(1),
		vector(2, list("ciphers", suites), suites), vector(1, []byte{0}), vector(2, extensions))

	message := append([]byte{messageClientHello}, vector(3, body)...)
	switch pick(d, "hello", "complete", "complete", "announced", "announced", "followed") {
	case "announced":
		message = announcedMessage(d, messageClientHello)
	case "followed": // TLS 1.2 expects the client's certificates in the clear.
		message = append(message, announcedMessage(d, messageCertificate)...)
	}
	var out []byte
	for fragment := range slices.Chunk(message, pick(d, "fragment", 1, 100, recordBytesMax, recordBytesMax)) {
		out = append(out, record(recordHandshake, fragment)...)
	}
	if d.oneIn(5, "filler-records") {
		filler := [][]byte{record(recordChangeCipherSpec, []byte{1}), record(recordAlert, []byte{1, 90}),
			record(recordHandshake, nil), record(recordData, make([]byte, 100))}
		out = append(out, fill(filler[pick(d, "filler", 0, 1, 2, 3)], 50_000)...)
	}
	return out[:min(len(out), bytesMax)]
}

var emptyName = []byte{0x30, 0}

// announcedMessage returns the beginning of a handshake message.
func announcedMessage(d *dice, kind byte) []byte {
	announced := d.size("announced", 256<<10)
	sent := (announced - 1) * pick(d, "percent-sent", 0, 0, 50, 100) / 100
	return slices.Concat([]byte{kind}, number(3, announced), make([]byte, sent))
}

// handshake describes a TLS handshake that crypto/tls performs.
type handshake struct {
	config  *tls.Config
	cut     func(n int) int // See socket.
	resumes bool
	fails   bool // True if the member has no reason to accept it.
}

func newHandshake(d *dice, m *target, layer string) *handshake {
	h := &handshake{config: &tls.Config{InsecureSkipVerify: true, ServerName: "m",
		CurvePreferences: []tls.CurveID{tls.X25519, tls.CurveP256}}}
	if layer != "records" && pick(d, "version", "1.2", "1.3", "1.3") == "1.2" {
		h.config.MaxVersion = tls.VersionTLS12
	}
	if d.oneIn(6, "long-hello") {
		h.config.NextProtos = slices.Repeat([]string{strings.Repeat("p", 250)}, d.size("protocols", 250))
	}
	if layer == "http2" {
		h.config.NextProtos = append(h.config.NextProtos, "h2")
	}
	if h.resumes = d.oneIn(5, "resumes"); h.resumes {
		h.config.ClientSessionCache = tls.NewLRUClientSessionCache(1)
	}
	certificate := &tls.Certificate{PrivateKey: attackerKey}
	if layer == "chain" {
		certificate.Certificate, h.fails = generateChain(d, m)
		if pick(d, "flight", "complete", "complete", "cut") == "cut" {
			percent, missing := pick(d, "percent-sent", 20, 100, 100), pick(d, "bytes-missing", 1, 150)
			h.cut, h.fails = func(n int) int { return max(0, n*percent/100-missing) }, true
		}
	} else {
		certificate.Certificate = [][]byte{must(m.certificates.Sign(newTemplate(), attackerKey.Public()))}
	}
	h.config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return certificate, nil
	}
	return h
}

// run returns the TLS connection and its key log, or nil if the handshake has failed.
func (h *handshake) run(s *socket) (net.Conn, string) {
	var secrets strings.Builder
	config := h.config.Clone()
	config.KeyLogWriter, s.cut = &secrets, h.cut
	conn := tls.Client(s, config)
	if conn.Handshake() != nil {
		return nil, ""
	}
	return conn, secrets.String()
}

var attackerKey = must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))

// newTemplate returns a certificate without a common name, which the JSON gateway would refuse.
func newTemplate() *x509.Certificate {
	return &x509.Certificate{SerialNumber: big.NewInt(99), Subject: pkix.Name{Organization: []string{"a"}},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(0, 1, 0)}
}

func selfSigned(template *x509.Certificate) []byte {
	return must(x509.CreateCertificate(rand.Reader, template, template, attackerKey.Public(), attackerKey))
}

// generateChain returns a leaf with further certificates behind it, and whether the leaf is untrusted.
func generateChain(d *dice, m *target) (chain [][]byte, untrusted bool) {
	switch leaf := pick(d, "leaf", "none", "trusted", "trusted", "trusted", "untrusted", "untrusted"); leaf {
	case "none":
		return nil, true
	case "trusted":
		template := newTemplate()
		if d.oneIn(3, "many-names") {
			template.DNSNames = slices.Repeat([]string{"node.example"}, d.size("names", 4000))
			template.IPAddresses = []net.IP{net.ParseIP(m.Host)}
		}
		chain = [][]byte{must(m.certificates.Sign(template, attackerKey.Public()))}
	default:
		chain, untrusted = [][]byte{bloatedCertificate(d)}, true
	}
	switch pick(d, "padding", "none", "many", "many", "bloated") {
	case "many":
		template := newTemplate()
		template.IsCA, template.BasicConstraintsValid = true, true
		small := selfSigned(template)
		chain = append(chain, slices.Repeat([][]byte{small}, d.size("padding-bytes", 98_000)/(len(small)+5))...)
	case "bloated":
		chain = append(chain, bloatedCertificate(d))
	}
	return chain, untrusted
}

// der returns the DER encoding of the parts under the identifier octet `tag`.
func der(tag byte, parts ...[]byte) []byte {
	encoded := must(asn1.Marshal(slices.Concat(parts...)))
	encoded[0] = tag
	return encoded
}

// bloatedCertificate returns a self-signed certificate with a long name, a long extension or both.
func bloatedCertificate(d *dice) []byte {
	const sequence, set, oid, utf8, dnsName, field0, field1 = 0x30, 0x31, 0x06, 0x0c, 0x82, 0xa0, 0xa1
	attribute := der(sequence, der(oid, []byte{0x55, 4, 10}), der(utf8, []byte("a")))
	host := der(dnsName, []byte("a"))
	template := newTemplate()
	if d.oneIn(2, "long-name") {
		template.RawSubject = der(sequence, fill(der(set, attribute), d.size("name-bytes", 24_000)))
	}
	add := func(id int, item []byte, wrap ...byte) {
		value := fill(item, d.size("extension-bytes", 48_000))
		for _, tag := range append(wrap, sequence) {
			value = der(tag, value)
		}
		template.ExtraExtensions = []pkix.Extension{{Id: asn1.ObjectIdentifier{2, 5, 29, id}, Value: value}}
	}
	switch pick(d, "extension", "none", "names", "constraints", "policies", "usages", "crl-urls", "crl-names") {
	case "names":
		add(17, host)
	case "constraints":
		add(30, der(sequence, host), field0)
	case "policies":
		add(32, der(sequence, der(oid, []byte{0x2a, 3})))
	case "usages":
		add(37, der(oid, []byte{0x2a, 3}))
	case "crl-urls":
		add(31, der(sequence, der(field0, der(field0, host))))
	case "crl-names":
		add(31, der(sequence, der(field0, der(field1, attribute))))
	}
	return selfSigned(template)
}

// laterRecords generates what a client sends after a TLS 1.3 handshake instead of HTTP.
func laterRecords(d *dice, bytesMax int) func(*recordWriter) []byte {
	updates := 0
	if d.oneIn(2, "key-updates") {
		updates = d.size("updates", bytesMax/2000)
	}
	var last []byte
	if d.oneIn(2, "last-message") {
		last = announcedMessage(d, pick[byte](d, "message", messageClientHello, messageTicket, messageCertificate, messageKeyUpdate))
		last = last[:min(len(last), pick(d, "message-sent", 3, 4, recordBytesMax))]
	}
	empty := pick(d, "empty-records", 0, 30, 1000)
	return func(w *recordWriter) []byte {
		out := w.seal(recordData, []byte("GET /"))
		for range updates {
			const updateRequested = 1
			out = append(out, w.seal(recordHandshake, []byte{messageKeyUpdate, 0, 0, 1, updateRequested})...)
			w.useSecret(w.expand("traffic upd", len(w.secret)))
		}
		for range empty {
			out = append(out, w.seal(recordData, nil)...)
		}
		if last != nil {
			out = append(out, w.seal(recordHandshake, last)...)
		}
		return out
	}
}

// recordWriter encrypts TLS 1.3 records for a connection that has sent nothing since its handshake.
type recordWriter struct {
	hash       func() hash.Hash
	keyBytes   int
	secret, iv []byte
	aead       cipher.AEAD
	sequence   int
}

var trafficSecretLine = regexp.MustCompile(`CLIENT_TRAFFIC_SECRET_0 \w+ (\w+)`)

func newRecordWriter(conn *tls.Conn, keyLog string) *recordWriter {
	w := &recordWriter{hash: sha512.New384, keyBytes: 32}
	if suite := conn.ConnectionState().CipherSuite; suite == tls.TLS_AES_128_GCM_SHA256 {
		w.hash, w.keyBytes = sha256.New, 16
	} else if suite != tls.TLS_AES_256_GCM_SHA384 {
		panic("the search cannot encrypt with " + tls.CipherSuiteName(suite))
	}
	w.useSecret(must(hex.DecodeString(trafficSecretLine.FindStringSubmatch(keyLog)[1])))
	return w
}

func (w *recordWriter) expand(label string, size int) []byte {
	info := slices.Concat(number(2, size), vector(1, []byte("tls13 "+label)), vector(1))
	return must(hkdf.Expand(w.hash, w.secret, string(info), size))
}

func (w *recordWriter) useSecret(secret []byte) {
	w.secret, w.sequence = secret, 0
	w.aead = must(cipher.NewGCM(must(aes.NewCipher(w.expand("key", w.keyBytes)))))
	w.iv = w.expand("iv", w.aead.NonceSize())
}

func (w *recordWriter) seal(kind byte, contents []byte) []byte {
	nonce := number(len(w.iv), w.sequence)
	for i := range nonce {
		nonce[i] ^= w.iv[i]
	}
	w.sequence++
	head := append([]byte{recordData, 3, 3}, number(2, len(contents)+1+w.aead.Overhead())...)
	return w.aead.Seal(slices.Clone(head), nonce, slices.Concat(contents, []byte{kind}), head)
}
