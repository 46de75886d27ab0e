---
package_hold_name: site
package_hold_sources: []
