package clustermap

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/taskraft/taskraft/internal/input/textfile"
)

// Map is a parsed cluster map. It lists the clusters and assigns queues to them.
type Map struct {
	Clusters []Cluster // sorted by name
	queues   map[string][]string
}

// Cluster holds the addresses of one cluster's masters and the files with the credentials for them.
// File names are absolute, or relative to the working directory.
type Cluster struct {
	Name                      string
	Masters                   []string // gRPC addresses
	TokenFile, ClusterKeyFile string
	CAFile                    string // verifies the masters if TokenFile holds a JWT
}

// Read reads and validates the cluster map in file. An error names the file, the key and the
// problem.
func Read(file string) (*Map, error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("read the cluster map: %w", err)
	}
	m, err := parse(data, filepath.Dir(file))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	for _, c := range m.Clusters {
		if len(c.Masters) == 0 {
			return nil, fmt.Errorf("%s: clusters.%s.masters: missing: this program needs the masters' gRPC addresses", file, c.Name)
		}
	}
	return m, nil
}

// parse parses a cluster map, and resolves relative file names against dir.
func parse(data []byte, dir string) (*Map, error) {
	var root any
	data, err := textfile.Decode(data)
	if err != nil {
		return nil, fmt.Errorf("is %w", err)
	}
	if err := json.Unmarshal(data, &root); err != nil {
		return nil, fmt.Errorf("is no JSON: %w", err)
	}
	top, ok := root.(map[string]any)
	if !ok {
		return nil, errors.New("want an object with clusters and queues")
	}
	if err := checkKeys("", top, "clusters", "queues"); err != nil {
		return nil, err
	}
	clusters, err := objectField(top, "clusters")
	if err != nil {
		return nil, err
	}
	m := &Map{queues: make(map[string][]string)}
	for _, name := range sortedKeys(clusters) {
		c, err := readCluster(name, clusters[name], dir)
		if err != nil {
			return nil, err
		}
		m.Clusters = append(m.Clusters, c)
	}
	queues, err := objectField(top, "queues")
	if err != nil {
		return nil, err
	}
	for _, pattern := range sortedKeys(queues) {
		if m.queues[pattern], err = readQueueClusters(pattern, queues[pattern], clusters); err != nil {
			return nil, err
		}
	}
	if m.queues["*"] == nil {
		return nil, errors.New("queues.*: missing: it names the cluster of all other queues")
	}
	return m, nil
}

func readCluster(name string, value any, dir string) (Cluster, error) {
	path := "clusters." + name
	fields, ok := value.(map[string]any)
	if !ok {
		return Cluster{}, errors.New(path + ": want an object with masters or http")
	}
	if err := checkKeys(path+".", fields, "masters", "http", "token_file", "cluster_key_file", "ca_file", "cert_file"); err != nil {
		return Cluster{}, err
	}
	c := Cluster{Name: name}
	var err error
	if c.Masters, err = addressListField(path, fields, "masters"); err != nil {
		return c, err
	}
	if _, err = addressListField(path, fields, "http"); err != nil {
		return c, err
	}
	for _, key := range []string{"token_file", "cluster_key_file", "ca_file", "cert_file"} {
		file, err := fileNameField(path, fields, key, dir)
		switch {
		case err != nil:
			return c, err
		case key == "token_file":
			c.TokenFile = file
		case key == "ca_file":
			c.CAFile = file
		case key == "cluster_key_file":
			c.ClusterKeyFile = file
		}
	}
	if c.TokenFile != "" && (c.ClusterKeyFile != "" || fields["cert_file"] != nil) {
		return c, errors.New(path + ": has a token file and a key or certificate: want one of them")
	}
	return c, nil
}
