package transport

import "time"

// ExpiryNotice is how long before its expiry a certificate is announced.
const ExpiryNotice = 30 * 24 * time.Hour
