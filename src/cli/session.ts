import type { Inventory } from '../inventory/schema.ts'
import { type Connections, connect } from '../run/connections.ts'
import { personAt, type Terminal } from './terminal.ts'

/** Refuses every command and API request that would change something. */
export const openForReading = (inventory: Inventory, terminal: Terminal): Connections =>
  connect(inventory, personAt(terminal), 'read')
