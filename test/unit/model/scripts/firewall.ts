/** Models of the scripts for firewall rules and forwarding. */
export {};
