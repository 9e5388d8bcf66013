package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"time"
)

// certificates holds a CA and one certificate that all members and clients share. The renew method
// replaces that certificate while the members run, and the members must load the new one without a
// restart.
type certificates struct {
	dir    string
	hosts  []string
	ca     *x509.Certificate
	caKey  *ecdsa.PrivateKey
	serial int64
	client *tls.Config
}

func makeCertificates(dir string, hosts []string) (*certificates, error) {
	c := &certificates{dir: dir, hosts: hosts, serial: 1}
	if err := os.MkdirAll(dir, 0700); err != nil {
		return nil, err
	}
	var err error
	if c.caKey, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
		return nil, err
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "crash test authority"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0), IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &c.caKey.PublicKey, c.caKey)
	if err != nil {
		return nil, err
	}
	if c.ca, err = x509.ParseCertificate(der); err != nil {
		return nil, err
	}
	if err := writePem(filepath.Join(dir, "ca.pem"), "CERTIFICATE", der); err != nil {
		return nil, err
	}
	if err := c.renew(); err != nil {
		return nil, err
	}
	c.client, err = tlsConfig(filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem"), filepath.Join(dir, "ca.pem"))
	return c, err
}

func writePem(path, kind string, der []byte) error {
	// Rename the file into place, so that a running member reads either the old or the new content.
	if err := os.WriteFile(path+".new", pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// renew issues a new certificate and writes it to disk. It keeps the private key, so a member that
// reloads its files at any moment finds a certificate and a key that match.
func (c *certificates) renew() error {
	c.serial++
	path := filepath.Join(c.dir, "key.pem")
	var key *ecdsa.PrivateKey
	if old, err := os.ReadFile(path); err == nil {
		block, _ := pem.Decode(old)
		if key, err = x509.ParseECPrivateKey(block.Bytes); err != nil {
			return err
		}
	} else {
		if key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
			return err
		}
		der, err := x509.MarshalECPrivateKey(key)
		if err != nil {
			return err
		}
		if err := writePem(path, "EC PRIVATE KEY", der); err != nil {
			return err
		}
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(c.serial), Subject: pkix.Name{CommonName: "member"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(0, 1, 0),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}}
	for _, host := range c.hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, c.ca, &key.PublicKey, c.caKey)
	if err != nil {
		return err
	}
	return writePem(filepath.Join(c.dir, "cert.pem"), "CERTIFICATE", der)
}

func (c *certificates) flags() []string {
	cert, key, ca := filepath.Join(c.dir, "cert.pem"), filepath.Join(c.dir, "key.pem"), filepath.Join(c.dir, "ca.pem")
	return []string{"--cert-file", cert, "--key-file", key, "--trusted-ca-file", ca, "--client-cert-auth",
		"--peer-cert-file", cert, "--peer-key-file", key, "--peer-trusted-ca-file", ca, "--peer-client-cert-auth"}
}
