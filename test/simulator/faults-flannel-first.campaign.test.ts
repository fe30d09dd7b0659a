import { keepsItsPromises } from './keeps.ts'

keepsItsPromises('flannel-first')
