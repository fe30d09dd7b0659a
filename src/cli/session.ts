import type { Inventory } from '../inventory/schema.ts'
import { type Connections, connect } from '../run/connections.ts'
import { personAt, type Terminal } from './terminal.ts'

/** Refuses every command and API request that would change something. */
export const openForReading = (inventory: Inventory, terminal: Terminal): Connections =>
  connect(inventory, personAt(terminal), 'read')

/** For watching: the probe runs on the nodes as transient units. The API is only read. */
export const openForProbing = (inventory: Inventory, terminal: Terminal): Connections =>
  connect(inventory, personAt(terminal), 'probe')

/** For a controlled test, which suspends CronJobs and sets a timer on the servers. */
export const openForTest = (inventory: Inventory, terminal: Terminal): Connections =>
  connect(inventory, personAt(terminal), 'change')
